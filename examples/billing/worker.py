"""The worker of main.go over HTTP. Its optional argument is the bug."""

import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from concurrent.futures import TimeoutError as AuditTimeout
from pathlib import Path

import margay

BUG = sys.argv[1] if len(sys.argv) > 1 else ""
LEDGER = Path(os.environ["CHAOS_DIR"])


def bill(message: margay.Message) -> None:
    order = message.text
    charge = f"{order}.charge"  # a repeat writes the same file, so it charges nothing more
    if BUG == "marker":
        try:
            (LEDGER / f"{order}.done").mkdir()
        except FileExistsError:
            return
    if BUG == "race":
        if any(LEDGER.glob(f"{charge}*")):
            return
        charge += str(os.getpid())
    try:
        audits.submit(client.stream("audit").publish, order).result(1.5 if BUG == "timeout" else None)
    except AuditTimeout:
        return
    except margay.MargayError:
        if BUG == "unknown":
            return
        raise
    (LEDGER / charge).touch()


with margay.connect() as client, ThreadPoolExecutor() as audits:
    worker = client.queue("orders").worker("billing", bill, concurrency=1, create_group=True)
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    worker.run()
