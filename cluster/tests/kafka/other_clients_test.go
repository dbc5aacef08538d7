// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"margay.dev/cluster/local"
)

// clientsVariable names the directory that install-clients.sh has filled.
const clientsVariable = "MARGAY_TEST_KAFKA_CLIENTS"

func clientsDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv(clientsVariable)
	if dir == "" {
		t.Skip("run ./task test-kafka-clients")
	}
	return dir
}

// javaClassPath returns the Java client and its codecs, from Trino's Kafka plugin.
func javaClassPath(t *testing.T, dir string) string {
	t.Helper()
	needed := regexp.MustCompile(`/plugin/kafka/(.*[_/])?(kafka-clients|slf4j-api|lz4-java|snappy-java|zstd-jni)-[^/]*\.jar$`)
	var jars []string
	must(t, filepath.WalkDir(filepath.Join(dir, "trino"), func(path string, _ fs.DirEntry, err error) error {
		if needed.MatchString(path) {
			jars = append(jars, path)
		}
		return err
	}))
	return strings.Join(jars, ":")
}

// TestOtherClients runs an exchange with each client that is not written in Go: once against three
// brokers over TLS, and once against a node in developer mode.
//
// A script finds the server in KAFKA_BROKERS, KAFKA_CA and KAFKA_KEY, and its topic in KAFKA_TOPIC.
// It prints "version:V", "codec:C" for each codec that it uses, and the records that it reads.
// If it tries a consumer group, it prints "group:ERROR". Without a key it also produces to the missing
// topic TOPIC-new.
func TestOtherClients(t *testing.T) {
	dir := clientsDir(t)
	const debian, script = "/usr/bin/python3", "testdata/exchange.py"
	conda := filepath.Join(dir, "python/bin/python")
	secure, _ := startCluster(t, local.KafkaTLS)
	for mode, s := range map[string]*server{"tls": secure, "dev": startNode(t, local.KafkaDev)} {
		for name, argv := range map[string][]string{
			"confluent-kafka-debian": {debian, script, "confluent-kafka"},
			"confluent-kafka":        {conda, script, "confluent-kafka"},
			"kafka-python-debian":    {debian, script, "kafka-python"},
			"kafka-python":           {conda, script, "kafka-python"},
			"aiokafka":               {conda, script, "aiokafka"},
			"kafkajs":                {"node", "testdata/exchange.cjs"},
			"java":                   {"java", "-XX:TieredStopAtLevel=1", "-cp", javaClassPath(t, dir), "testdata/Exchange.java"},
		} {
			t.Run(mode+"/"+name, func(t *testing.T) {
				t.Parallel()
				s.checkExchange(t, name, func(t *testing.T, s *server, topic string) (codecs, read []string) {
					t.Helper()
					return s.runScript(topic, "NODE_PATH="+filepath.Join(dir, "node/node_modules"), argv)
				})
			})
		}
	}
}

func (s *server) runScript(topic, variable string, argv []string) (codecs, read []string) {
	s.tb.Helper()
	cmd := exec.CommandContext(within(s.tb), argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), variable, "KAFKA_BROKERS="+strings.Join(s.seeds, ","), "KAFKA_TOPIC="+topic)
	if s.secure {
		cmd.Env = append(cmd.Env, "KAFKA_CA="+s.caFile(), "KAFKA_KEY="+s.context.APIKey)
	}
	for _, word := range output(s.tb, cmd) {
		if codec, ok := strings.CutPrefix(word, "codec:"); ok {
			codecs = append(codecs, codec)
		} else if strings.HasPrefix(word, "version:") || strings.HasPrefix(word, "group:") {
			s.tb.Log(word)
		} else {
			read = append(read, word)
		}
	}
	if !s.secure && len(s.stored(topic+"-new")) != 1 {
		s.tb.Error("the topic that was created on use lacks its record")
	}
	return codecs, read
}

func TestRsyslogShipsLines(t *testing.T) {
	clientsDir(t)
	s := startNode(t, local.KafkaTLS)
	s.createTopic("syslog", 1)
	dir := t.TempDir()
	lines, config := filepath.Join(dir, "app.log"), filepath.Join(dir, "rsyslog.conf")
	must(t, os.WriteFile(lines, []byte("first\nsecond\n"), 0o600))
	must(t, os.WriteFile(config, fmt.Appendf(nil, `global(workDirectory=%q)
module(load="imfile")
module(load="omkafka")
template(name="line" type="string" string="%%msg%%")
ruleset(name="ship") {
  action(type="omkafka" broker=[%q] topic="syslog" template="line" confParam=["security.protocol=SASL_SSL",
    "sasl.mechanism=PLAIN", "sasl.username=%s", "sasl.password=%s", "ssl.ca.location=%s"])
}
input(type="imfile" file=%q tag="app" ruleset="ship")
`, dir, s.seeds[0], defaultUser, s.context.APIKey, s.caFile(), lines), 0o600))
	cmd := exec.CommandContext(t.Context(), "/usr/sbin/rsyslogd", "-n", "-f", config, "-i", filepath.Join(dir, "pid"))
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	if got := s.fetch("syslog", 2); string(got[0].Value) != "first" || string(got[1].Value) != "second" {
		t.Errorf("shipped %q and %q", got[0].Value, got[1].Value)
	}
}
