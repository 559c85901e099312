/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/request/job.h"

thread_local bool job_requests_are_optional;

struct csv_freq *job_request(struct csv_mount *m, struct csv_iref ref, freq_body body, void *arg)
{
	struct csv_freq *r = freq_new_own(m, body);

	if (r) {
		r->ref = ref;
		r->optional = job_requests_are_optional;
		r->view.admitted = true;
		r->job.arg = arg;
	}
	return r;
}

enum csv_err job_run(struct csv_mount *m, struct csv_iref ref, freq_body body, void *arg)
{
	struct csv_freq *r = job_request(m, ref, body, arg);

	return r ? freq_run(r) : CSV_NOMEM;
}

static void run_job(struct csv_work *work)
{
	struct csv_freq *r = csv_list_entry(work, struct csv_freq, job.work);
	uint64_t outer = freq_note_running(r->number);
	enum csv_err err = r->job.fn(r);

	if (err != FREQ_LATER)
		freq_finish(r, err);
	freq_running = outer;
}

enum csv_err job_offload(struct csv_freq *r, freq_body job)
{
	freq_unlock(r);
	r->job.fn = job;
	r->job.work.fn = run_job;
	TRY(csv_workq_start(r->m->jobs, &r->job.work));
	return FREQ_LATER;
}
