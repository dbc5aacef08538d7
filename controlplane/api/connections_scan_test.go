// SPDX-License-Identifier: Apache-2.0

package api

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// brokerWith lists n connections of the keys app0, app1, ...
func brokerWith(n int) BrokerCall {
	all := make([]wire.ConnectionInfo, n)
	for i := range all {
		all[i] = wire.ConnectionInfo{ID: fmt.Sprint("c-", i), Tenant: "acme", Subject: fmt.Sprint("app", i)}
	}
	slices.SortFunc(all, func(a, b wire.ConnectionInfo) int { return strings.Compare(a.ID, b.ID) })
	return func(request, response wire.Frame) error {
		q, list := request.(*wire.ConnectionList), response.(*wire.Connections)
		for _, c := range all {
			if c.ID > q.After && len(list.Connections) < int(q.Limit) {
				list.Connections = append(list.Connections, c)
			}
		}
		return nil
	}
}

func TestSearchOfManyConnectionsIsBoundedAndResumes(t *testing.T) {
	broker := brokerWith(30_000)
	q := connectionQuery{Search: "ACME/app9999", Limit: 25}
	first, err := scanConnections(broker, "b1", q)
	if err != nil || len(first.found) > 0 || first.resume == "" {
		t.Fatalf("the first scan returned %+v, %v", first, err)
	}
	q.After = strings.TrimPrefix(first.resume, "b1:")
	second, err := scanConnections(broker, "b1", q)
	if err != nil || len(second.found) != 1 || second.found[0].ID != "b1:c-9999" || second.resume != "" {
		t.Fatalf("the second scan returned %+v, %v", second, err)
	}
}

func TestConnectionIsFoundAmongMany(t *testing.T) {
	broker := brokerWith(5000)
	for _, n := range []int{0, 9, 10, 4999} {
		if c, err := findConnection(broker, "", "b1", fmt.Sprint("c-", n)); err != nil || c.Subject != fmt.Sprint("app", n) {
			t.Errorf("connection %d: got %+v, %v", n, c, err)
		}
	}
	for _, conn := range []string{"c-5000", "d"} {
		if c, err := findConnection(broker, "", "b1", conn); !errors.Is(err, code.NotFound) {
			t.Errorf("%s: got %+v, %v", conn, c, err)
		}
	}
}
