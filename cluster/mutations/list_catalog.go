// SPDX-License-Identifier: Apache-2.0

package main

// catalogRules are the rules for stale catalogs and for replaced data directories.
func catalogRules() []mutation {
	const names = "router/names.go"
	return []mutation{
		{
			name: "resolve-a-name-in-a-stale-catalog", why: "S2: the name may belong to a new log, and the old one is deleted.",
			file: names, old: "return m.Version() >= deleted", new: "return true",
			caught: by("cluster/bubble", "TestClientOfOnlyAStaleBrokerWaits"),
		},
		{
			name: "resolve-a-name-at-once-while-cut-off", why: "S2: the client's token may be older than the deletion.",
			file: names, old: "return now.Sub(d.since) >= doubtTime", new: "return true",
			caught: by("cluster/bubble", "TestNewClientReachesRecreatedLog"),
		},
		{
			name: "deny-a-log-in-a-stale-catalog", why: "Clients treat not_found as final.",
			file: names, old: " && m.Version() >= created", new: "",
			caught: by("broker/ingress", "TestUnknownLogIsRetryableUntilTheTokensVersion"),
		},
	}
}
