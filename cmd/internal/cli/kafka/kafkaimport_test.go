// SPDX-License-Identifier: Apache-2.0

package kafka_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"margay.dev/cluster/margaytest"
	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/internal/ports"
	"margay.dev/node"
)

// The source has a SASL login from a properties file. Margay has TLS, and the login of the context.
func TestKafkaImport(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "reader", "s3cret"))
	check(err)
	defer source.Close()
	check(source.CreateTopic("orders", 1, map[string]string{"unclean.leader.election.enable": "true"}))
	app, err := kgo.NewClient(kgo.SeedBrokers(source.ListenAddrs()...), kgo.SASL(scram.Auth{User: "reader", Pass: "s3cret"}.AsSha512Mechanism()))
	check(err)
	defer app.Close()
	for _, value := range []string{"deleted", "first", "second"} {
		check(app.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr())
	}
	check(source.DeleteRecords("orders", 0, 1))
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = "billing"
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "orders", TopicID: source.TopicInfo("orders").TopicID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2}}}}
	_, err = commit.RequestWith(t.Context(), app)
	check(err)

	file := filepath.Join(t.TempDir(), "client.properties")
	settings := "bootstrap.servers=" + source.ListenAddrs()[0] + "\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\ngroup.id=mine\n" +
		`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="reader" password="s3cret";`
	check(os.WriteFile(file, []byte(settings), 0o600))
	free, err := ports.Addresses(1)
	check(err)
	n := margaytest.Start(t, func(c *node.Config) { c.Kafka = &node.Kafka{Listen: free[0]} })
	sh := clitest.Shell{Env: map[string]string{"MARGAY_CONTEXT": n.ContextFile(), "HOME": t.TempDir()}}
	run := func(args string) clitest.Result {
		return sh.Run(t.Context(), append(strings.Fields("kafka-import "+args), "--from", file, "--to", free[0])...)
	}
	for _, step := range []struct {
		args string
		code int
		want []string
	}{
		{"run nothing*", 5, []string{`no topic of the source matches "nothing*"`}},
		{"run orders --topic-config margay.import.source=x", 2, []string{"the import sets this config"}},
		{"run ord* --dry-run", 0, []string{"does not use group.id", "orders create 1 2 ", "billing", "of disk space", "refuses unclean.leader.election.enable=true"}},
		{"verify", 5, []string{"no topic is being imported"}},
		{"run ord* --once --rate 1MB --topic-config retention.ms=7200000", 0, []string{"orders: created", "copied 2 records"}},
		{"status", 0, []string{"orders 1 0 current", "billing 0 0 0 orders"}},
		{"verify -o json", 0, []string{`{"topic":"orders","records":2,"differences":0,"lag":0}`}},
		{"move billing", 0, []string{"group billing has moved, with 1 offset"}},
		{"finish orders --force", 2, []string{"transactions may be partial"}},
		{"finish orders --force --yes", 0, []string{"topic orders is finished"}},
		{"finish orders --ignore-group= --yes", 0, []string{"topic orders is finished"}},
		{"move billing", 0, []string{"group billing has moved already"}},
		{"status", 0, []string{"orders 1 0 finished"}},
		{"status -o json", 0, []string{`{"topics":[],"groups":[]}`}},
		{"verify", 5, []string{"no topic is being imported"}},
		{"verify orders -o json", 0, []string{`"finished":true`, "only the source's end offsets are checked"}},
	} {
		got := run(step.args)
		text := strings.Join(strings.Fields(got.Out+got.Err), " ")
		for _, want := range step.want {
			if got.Code != step.code || !strings.Contains(text, want) {
				t.Fatalf("%s: got %+v, want the exit code %d and %q", step.args, got, step.code, want)
			}
		}
	}
	if got := run("finish ord* -o raw --yes"); got.Code != 0 || got.Out != "" {
		t.Errorf("a script is told to start the producers again: %+v", got)
	}
	check(source.DeleteTopic("orders"))
	if got := run("status"); !strings.Contains(got.Out, "unknown") {
		t.Errorf("the lag without a source: %+v", got)
	}
	if got := sh.Run(t.Context(), "pub", "orders", "third", "-o", "json"); !strings.Contains(got.Out, `"offset":3`) {
		t.Errorf("the first publish: %+v", got)
	}
}
