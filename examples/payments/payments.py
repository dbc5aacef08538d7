# SPDX-License-Identifier: Apache-2.0
"""The payments example over HTTP, with only the standard library:

    margay cluster chaos -- python3 examples/payments/payments.py

With --bug, each retry gets a new Idempotency-Key, and a fault charges a customer twice.
"""
import http.client, itertools, json, os, signal, sys, time, urllib.parse

GATEWAY = urllib.parse.urlsplit(os.environ["CHAOS_GATEWAY"]).netloc
history = open(os.environ["CHAOS_HISTORY"], "ab", buffering=0)


def record(**fields):
    history.write(json.dumps(fields).encode() + b"\n")


def post(path, body, headers, timeout):
    """Returns whether the request is known to have succeeded."""
    connection = http.client.HTTPConnection(GATEWAY, timeout=timeout)
    try:
        headers = {"Authorization": "Bearer " + os.environ["CHAOS_API_KEY"], **headers}
        connection.request("POST", "/v1/tenants/default/namespaces/default" + path, body, headers)
        return connection.getresponse().status in (200, 201)
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def pay(payment):
    """Makes up to eight attempts, and doubles the timeout after each."""
    for attempt in range(8):
        key = f"{payment}/{attempt}" if "--bug" in sys.argv else payment
        if post("/streams/payments/records", payment, {"Idempotency-Key": key}, 0.1 * 2**attempt):
            return True
    return False


signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # the open operation counts as unknown
# The window must outlast all attempts, even if a broker's clock jumps.
stream = json.dumps({"name": "payments", "dedup_window": "10m"})
if not post("/streams", stream, {"Content-Type": "application/json"}, 60):
    sys.exit("cannot create the stream")
for number in itertools.count(1):
    payment = f"payment-{number}"
    record(type="invoke", id=number, op="publish", log="payments", value=payment)
    record(type="ok" if pay(payment) else "unknown", id=number)
    time.sleep(0.02)
