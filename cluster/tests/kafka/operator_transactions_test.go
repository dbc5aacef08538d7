// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func awaitTransactions(tb testing.TB, c *control.Client, n int) (all []control.KafkaTransaction) {
	tb.Helper()
	eventually(tb, fmt.Sprint(n, " transactions are listed"), func() bool {
		listed, incomplete, err := c.KafkaTransactions(within(tb), "default", "default")
		all = listed
		return err == nil && !incomplete && len(all) == n
	})
	return all
}

// findTransactions counts the transactions that a client sees in all namespaces, as the console does.
func (s *server) findTransactions(c *control.Client) int {
	s.tb.Helper()
	login, err := c.Token(within(s.tb))
	must(s.tb, err)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: s.tls(), DisableKeepAlives: true, DialContext: s.dialContext}}
	var page control.KafkaTransactionPage
	eventually(s.tb, "every coordinator responds", func() bool {
		r, err := http.NewRequestWithContext(within(s.tb), http.MethodGet, s.context.HTTP+"/v1/kafka-transactions", http.NoBody)
		must(s.tb, err)
		r.Header.Set("Authorization", "Bearer "+login.Token)
		response, err := web.Do(r)
		must(s.tb, err)
		defer response.Body.Close()
		page = control.KafkaTransactionPage{}
		must(s.tb, json.NewDecoder(response.Body).Decode(&page))
		return response.StatusCode == http.StatusOK && !page.Incomplete
	})
	return len(page.Items)
}

func TestOperatorSeesAndAbortsTransaction(t *testing.T) {
	t.Parallel()
	const id = "../a b\x1b[2J"
	s := startNode(t, local.KafkaDev)
	abort := func(c *control.Client, id string) error {
		return settled(t, func() error { return c.AbortKafkaTransaction(within(t), "default", "default", id) })
	}
	expectError(t, "abort before any id exists", abort(s.control, id), code.NotFound)
	s.createTopic("mine", 1)
	s.createTopic("Secret", 1)
	stuck, other := s.rawProducer(id), s.rawProducer("other")
	expectError(t, "abort an idle id", abort(s.control, id), code.Conflict)
	expectError(t, "abort an unknown id", abort(s.control, "unknown"), code.NotFound)
	expectError(t, "abort an overlong id", abort(s.control, strings.Repeat("é", 200)), code.BadRequest)
	stuck.write("mine", "aborted")
	stuck.write("Secret", "aborted")
	expectCode(t, "TxnOffsetCommit", stuck.sendOffset(s.group("g"), "mine", 7), nil)
	other.write("mine", "committed")

	got := awaitTransactions(t, s.control, 2)[0]
	if got.ID != id || got.State != control.KafkaTransactionOpen || got.AgeSeconds <= 0 || got.TimeoutSeconds != 3600 ||
		len(got.Topics) != 2 || fmt.Sprint(got.Groups) != "[g]" {
		t.Errorf("the oldest transaction is %+v", got)
	}
	s.awaitMetrics("margay_kafka_transactions 2", "margay_kafka_transactions_complete 1")
	if all, _, err := s.control.KafkaTransactions(within(t), "default", "other"); err != nil || len(all) > 0 {
		t.Errorf("another namespace has %v: %v", all, err)
	}

	withKey := func(name string, g token.Grant) *control.Client {
		cfg := s.context.Client()
		cfg.APIKey = s.newKey(name, g)
		cfg.Dial = s.dialContext
		c, err := control.NewClient(cfg)
		must(t, err)
		t.Cleanup(c.Close)
		return c
	}
	got = awaitTransactions(t, withKey("producer", grant("mine", token.Publish)), 2)[0]
	if len(got.Topics) != 1 || got.Topics[0].Topic != "mine" || len(got.Groups) != 0 {
		t.Errorf("a producer of one topic sees %+v", got)
	}
	reader := withKey("reader", grant("*", token.Subscribe))
	_, _, err := reader.KafkaTransactions(within(t), "default", "default")
	expectError(t, "list as a reader", err, code.PermissionDenied)
	expectError(t, "abort as a reader", abort(reader, id), code.PermissionDenied)
	if all, hidden := s.findTransactions(s.control), s.findTransactions(reader); all != 2 || hidden != 0 {
		t.Errorf("in all namespaces, an operator sees %d transactions and a reader %d", all, hidden)
	}

	run := func(args ...string) string {
		out := operator.Run(t, s.context, 0, append([]string{"kafka-transaction"}, args...)...)
		if strings.Contains(out, "\x1b") {
			t.Errorf("%s printed %q", args[0], out)
		}
		return strings.Join(strings.Fields(out), " ")
	}
	if out := run("list"); !strings.Contains(out, `"../a b\x1b[2J" open`) || !strings.Contains(out, "1h0m0s") {
		t.Errorf("list printed %s", out)
	}
	run("abort", id)
	if stuck.end(true) == 0 {
		t.Error("the fenced producer has committed")
	}
	other.commit()
	awaitTransactions(t, s.control, 0)
	s.awaitMetrics("margay_kafka_transactions 0", "margay_kafka_transactions_oldest_seconds 0")
	s.expectRecords("mine", "committed")
	s.expectRecords("Secret")
	if offset := stableOffset(t, s.dial(), "g", "mine"); offset != "-1" {
		t.Errorf("the group's offset is %s, want none", offset)
	}
}
