# SPDX-License-Identifier: Apache-2.0
"""Passes its argument through a queue to the stream "orders", with nothing but MARGAY_CONTEXT."""

import sys

import margay


def forward(message: margay.Message) -> None:
    client.stream("orders").publish(message.text or "")
    worker.stop()


with margay.connect() as client:
    jobs = client.queue(sys.argv[1])
    jobs.create()
    jobs.push(sys.argv[1])
    worker = jobs.worker("forwarders", forward, create_group=True)
    worker.run()
