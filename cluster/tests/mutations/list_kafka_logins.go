// SPDX-License-Identifier: Apache-2.0

package main

// kafkaLoginRules concern Kafka connections whose tokens are revoked or have expired.
func kafkaLoginRules() []mutation {
	return []mutation{
		{
			name: "kafka-serve-a-suspended-connection",
			why:  "S12: a revoked token has no access while the listener gets the next one.",
			file: "broker/ingress/lane.go",
			old:  "if s := l.conn.suspended.Load(); s != nil {",
			new:  "if s := l.conn.suspended.Load(); s != nil && false {",

			caught: by("broker/ingress", "TestSuspendedConnectionHasNoAccess"),
		},
		{
			name: "kafka-suspend-a-remote-client",
			why:  "Any client could keep its connection after its key is revoked.",
			file: "broker/ingress/hello.go",
			old:  "if l.conn.inProcess() {",
			new:  "if true {",

			caught: by("broker/ingress", "TestRemoteClientIsNeverSuspended"),
		},
		{
			name: "kafka-serve-an-expired-token",
			why:  "S12: the listener itself serves metadata and groups, so the broker cannot refuse those.",
			file: "kafka/request.go",
			old:  "err = c.suspension.Await(ctx)",
			new:  "err = nil",

			caught: by("cluster/tests/kafka", "TestIdleClientRenewsAnExpiredToken"),
		},
		{
			name: "kafka-close-before-the-responses",
			why:  "A producer that is not idempotent would store its records again.",
			file: "kafka/conn_finish.go",
			old:  "	defer timer.Stop()\n	c.drain()\n",
			new:  "	defer timer.Stop()\n",

			caught: by("cluster/tests/kafka", "TestConnectionGetsItsResponsesBeforeItEnds"),
		},
	}
}
