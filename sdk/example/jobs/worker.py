"""Takes jobs from the queue, and writes the output of each to its own stream."""

import os

import varve


def shout(job: varve.Job) -> None:
    task = job.json()
    output = client.stream(f"jobs/output/{task['id']}")
    words = task["text"].split()
    # A job can be delivered again, so it continues where its output ends. The expected offset stops a second worker.
    for offset in range(output.tail(), len(words)):
        if job.cancelled.wait(0.2):  # This pause stands for real work.
            return
        output.append(words[offset].upper(), expected_offset=offset)
    output.close_stream()


servers, token = os.environ["VARVE_SERVER"], os.environ["VARVE_TOKEN"]
with varve.connect(servers, token=token, ca=os.environ.get("VARVE_CA")) as client:
    client.queue("jobs/pending", "workers").work(shout, concurrency=8)
