# SPDX-License-Identifier: Apache-2.0
import signal

import margay


def resize(message: margay.Message) -> None:
    print("resizing", message.json(), flush=True)  # an exception makes it retry


with margay.connect() as client:
    jobs = client.queue("jobs")
    jobs.create()
    jobs.push({"image": 42})
    worker = jobs.worker("resizers", resize, concurrency=8, create_group=True)
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    worker.run()
