// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestRealTopicNameIsAcceptedAndShown(t *testing.T) {
	t.Parallel()
	const name = "Payments.EU"
	s := startNode(t, local.KafkaDev)
	s.createTopic(name, 1)
	expectCode(t, "produce", s.dial().produce(name, batchOf(noProducer, "x")).ErrorCode, nil)
	g := s.group("g")
	g.join(name)
	expectCode(t, "commit", g.commit(name, 0, 0), nil)

	d, err := s.control.Logs(control.PresetStream).Get(within(t), "default", "default", name)
	must(t, err)
	if !strings.HasPrefix(d.Name, "payments.eu-") || len(s.stored(name)) != 1 || len(s.stored(d.Name)) != 1 {
		t.Fatalf("stored as %s", d.Name)
	}
	operator.Run(t, s.context, 0, "role", "create", "r", "--grant", "publish:default/"+name)
	for _, command := range []string{
		"stream list", "usage", "lag", "lag " + name, "kafka-group info g", "role list", "pub " + name + " y",
		"usage --prefix default/default/Pay", "stream create Orders.EU --kafka-topic", "stream delete Orders.EU --yes",
	} {
		if out := operator.Run(t, s.context, 0, strings.Fields(command)...); !strings.Contains(out, ".EU") || strings.Contains(out, ".eu-") {
			t.Errorf("margay %s: %s", command, out)
		}
	}
	if out := operator.Run(t, s.context, 0, "stream", "info", d.Name); !strings.Contains(out, name) {
		t.Errorf("info by the stored name: %s", out)
	}
	for _, format := range []string{"raw", "json"} {
		if out := operator.Run(t, s.context, 0, "lag", name, "--output", format); !strings.Contains(out, "default/default/"+d.Name) {
			t.Errorf("%s output: %s", format, out)
		}
	}
	operator.Run(t, s.context, 2, "stream", "create", "Orders")
	s.awaitMetrics(`margay_log_kafka_name_info{kafka_name="Payments.EU",log="default/default/` + d.Name + `"} 1`)
}

func TestGrantsMatchRealTopicNames(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaTLS)
	allowed := map[string]bool{"shop-orders": true, "shop-EU": true, "Payments.EU": true, "Shop": false, "_shop-x": false, "Payments.US": false}
	for name := range allowed {
		s.createTopic(name, 1)
	}
	all := []token.Action{token.Publish, token.Subscribe, token.Manage}
	as := s.context
	as.APIKey = s.newKey("app", grant("shop-*", all...), grant("Payments.EU", all...))
	cfg := as.Client()
	cfg.Dial = s.dialContext
	rest, err := control.NewClient(cfg)
	must(t, err)
	defer rest.Close()
	streams := rest.Logs(control.PresetStream)
	c := s.dial()
	expectCode(t, "login", c.login(defaultUser, as.APIKey), nil)

	for name, ok := range allowed {
		refusal, exit := kerr.TopicAuthorizationFailed, 4
		if ok {
			refusal, exit = nil, 0
		}
		expectCode(t, "produce to "+name, c.produce(name, batchOf(noProducer, "x")).ErrorCode, refusal)
		operator.Run(t, as, exit, "pub", control.StoredName(name), "x")
		for _, spelling := range []string{name, control.StoredName(name)} {
			if _, err := streams.Get(within(t), "default", "default", spelling); (err == nil) != ok {
				t.Errorf("get %s: %v", spelling, err)
			}
		}
	}
	if listed := c.call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics; len(listed) != 3 {
		t.Errorf("%d topics are listed", len(listed))
	}
	create := func(name string) int16 {
		return c.call(7, createRequest(name, 1)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode
	}
	expectCode(t, "create", create("shop-New"), nil)
	expectCode(t, "create outside the prefix", create("Shop-New"), kerr.TopicAuthorizationFailed)
	for _, kafkaName := range []*string{nil, new("Shop-New"), new("shop-New")} {
		_, err = streams.Create(within(t), "default", "default", control.LogSpec{Name: control.StoredName("Shop-New"), KafkaName: kafkaName})
		expectError(t, "create under another topic's stored name", err, code.PermissionDenied)
	}
}
