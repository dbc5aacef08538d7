# SPDX-License-Identifier: Apache-2.0
import os
import signal
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import margay

client = margay.connect()
jobs, results = client.queue("reports"), client.cache("report-results")

# Every instance declares these at its start. With the same settings, nothing changes.
jobs.create()
jobs.create_group("writers", max_attempts=3)
jobs.create_schedule("nightly", {"topic": "sales"}, cron="0 3 * * *", zone="Europe/Berlin")
results.create(ttl="2d")


def write_report(message: margay.Message) -> None:
    key = message.schedule or message.id  # a schedule's key holds its latest report
    results.put(key, {"state": "running"})
    report = f"all about {message.json()['topic']}"  # an exception makes it retry
    results.put(key, {"state": "done", "report": report})


class Web(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        """Pushes a job for the topic in the body, and responds with its id."""
        topic = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        job = jobs.push({"topic": topic})
        results.compare_and_set(job.id, {"state": "queued"}, version=0)  # unless it has begun
        self.send_response(202)
        self.end_headers()
        self.wfile.write(f"{job.id}\n".encode())

    def do_GET(self) -> None:
        """Sends a job's state, and then each change, until the job is done."""
        key = self.path[1:]
        if not key or results.get(key) is None:
            self.send_error(404)
            return
        self.send_response(200)
        self.end_headers()
        with results.watch(key=key) as changes:
            for change in changes:
                if change.kind == "put":
                    self.wfile.write(change.value + b"\n")
                    if change.json()["state"] == "done":
                        return
                elif change.kind in ("expired", "deleted"):
                    return


web = ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8080"))), Web)
threading.Thread(target=web.serve_forever, daemon=True).start()
worker = jobs.worker("writers", write_report, concurrency=4)
signal.signal(signal.SIGTERM, lambda *_: worker.stop())
print(f"http://127.0.0.1:{web.server_port}", flush=True)
worker.run()
