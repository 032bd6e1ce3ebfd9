"""Start a job, and ask how far it is."""

import os

from func import jobthing
from func.overlord.client import Overlord

near = Overlord("top-1", **{"async": True})
job = near.command.run(f"until test -e {os.getcwd()}/go-on; do sleep 0.1; done")
print(near.job_status(job), near.open_job_ids()[job] == jobthing.JOB_ID_PARTIAL, near.tail_log(job))
os.mkdir("go-on")
near.local.utils.async_poll(job, print, interval=0.1)
print(near.job_status(job)[0] == jobthing.JOB_ID_FINISHED, near.job_status("unknown"))
far = Overlord("low-1", async_=True, delegate=True)
print(far.test.add(2, 2), far.job_status(far.test.add(2, 3)))
print(Overlord("top-1", async_="False").test.ping())
