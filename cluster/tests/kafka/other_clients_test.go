// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"margay.dev/client"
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

// javaClassPath returns the Java client, its codecs and its JSON parser, from Trino's Kafka plugin.
func javaClassPath(t *testing.T, dir string) string {
	t.Helper()
	needed := regexp.MustCompile(`/plugin/kafka/(.*[_/])?(kafka-clients|slf4j-api|lz4-java|snappy-java|zstd-jni|jackson-core|jackson-databind)-[^/]*\.jar$|/lib/.*jackson-annotations-[^/]*\.jar$`)
	var jars []string
	must(t, filepath.WalkDir(filepath.Join(dir, "trino"), func(path string, _ fs.DirEntry, err error) error {
		if needed.MatchString(path) {
			jars = append(jars, path)
		}
		return err
	}))
	return strings.Join(jars, ":")
}

// TestOtherClients runs an exchange with each client that this module cannot import: once against three
// brokers over TLS, and once against a node in developer mode.
//
// A script finds the server in KAFKA_BROKERS, KAFKA_CA and KAFKA_KEY, and its topic in KAFKA_TOPIC.
// It prints "version:V", "codec:C" for each codec that it uses, and the records that it reads.
// It reads in the group TOPIC, with one member after another, so the second resumes at the commits of
// the first. Without a key it also produces to the missing topic TOPIC-new.
func TestOtherClients(t *testing.T) {
	dir := clientsDir(t)
	secure, _ := startCluster(t, local.KafkaTLS)
	for mode, s := range map[string]*server{"tls": secure, "dev": startNode(t, local.KafkaDev)} {
		for name, run := range scriptedClients(t, dir) {
			t.Run(mode+"/"+name, func(t *testing.T) {
				t.Parallel()
				s.checkExchange(t, name, run)
			})
		}
	}
}

// bare ends the names of the clients that lack their optional codecs.
const bare = "-bare"

func scriptedClients(t *testing.T, dir string) map[string]exchange {
	t.Helper()
	const debian, script = "/usr/bin/python3", "testdata/exchange.py"
	conda := filepath.Join(dir, "python/bin/python")
	java := func(jars string, codecs ...string) []string {
		return append([]string{"java", "-XX:TieredStopAtLevel=1", "-cp", jars, "testdata/Exchange.java"}, codecs...)
	}
	jars := javaClassPath(t, dir)
	withoutNative := regexp.MustCompile(`[^:]*(snappy-java|zstd-jni)-[^:]*`).ReplaceAllString(jars, "")
	all := map[string]exchange{}
	for name, argv := range map[string][]string{
		"confluent-kafka-debian":     {debian, script, "confluent-kafka"},
		"confluent-kafka":            {conda, script, "confluent-kafka"},
		"kafka-python-debian":        {debian, script, "kafka-python"},
		"kafka-python-debian" + bare: {debian, script, "kafka-python", "bare"},
		"kafka-python":               {conda, script, "kafka-python"},
		"kafka-python" + bare:        {conda, script, "kafka-python", "bare"},
		"aiokafka":                   {conda, script, "aiokafka"},
		"aiokafka" + bare:            {conda, script, "aiokafka", "bare"},
		"kafkajs" + bare:             {"node", "testdata/exchange.cjs"},
		"platformatic":               {"node", "testdata/platformatic.cjs"},
		"sarama-1.45":                {filepath.Join(dir, "sarama")},
		"java":                       java(jars, allCodecs()...),
		"java" + bare:                java(withoutNative, "none", "gzip", "lz4"),
	} {
		all[name] = func(t *testing.T, s *server, topic string) (codecs, read []string) {
			t.Helper()
			return s.runExchange(s.script(dir, topic, argv...), topic)
		}
	}
	return all
}

// A client that has all codecs is made to decode each. One that lacks some must not notice the
// topic's compression.type.
func TestClientsReadEveryCompressionType(t *testing.T) {
	clients := scriptedClients(t, clientsDir(t))
	maps.Copy(clients, importedClients())
	s := startNode(t, local.KafkaDev)
	for name, run := range clients {
		for _, codec := range allCodecs()[1:] {
			t.Run(name+"/"+codec, func(t *testing.T) {
				t.Parallel()
				configs := []string{"compression.type", codec}
				if !strings.HasSuffix(name, bare) {
					configs = append(configs, "margay.consumer.codecs", codec)
				}
				s.checkExchange(t, name+"-"+codec, run, configs...)
			})
		}
	}
}

func TestAdminClientOfKafkajs(t *testing.T) {
	dir := clientsDir(t)
	secure, _ := startCluster(t, local.KafkaTLS)
	for _, s := range []*server{secure, startNode(t, local.KafkaDev)} {
		steps := output(t, s.script(dir, "admin", "node", "testdata/admin.cjs"))
		if len(steps) == 0 || steps[len(steps)-1] != "remove" {
			t.Errorf("the script ended early, after %v", steps)
		}
	}
}

// script returns a command with the environment that TestOtherClients describes.
func (s *server) script(dir, topic string, argv ...string) *exec.Cmd {
	s.tb.Helper()
	cmd := exec.CommandContext(within(s.tb), argv[0], argv[1:]...)
	cmd.Env = scriptEnvironment(dir, s.seeds, topic)
	if s.secure {
		cmd.Env = append(cmd.Env, "KAFKA_CA="+s.caFile(), "KAFKA_KEY="+s.context.APIKey)
	}
	return cmd
}

func scriptEnvironment(dir string, brokers []string, topic string) []string {
	return append(os.Environ(), "NODE_PATH="+filepath.Join(dir, "node/node_modules"),
		"KAFKA_BROKERS="+strings.Join(brokers, ","), "KAFKA_TOPIC="+topic)
}

func (s *server) runExchange(cmd *exec.Cmd, topic string) (codecs, read []string) {
	s.tb.Helper()
	for _, word := range output(s.tb, cmd) {
		if codec, ok := strings.CutPrefix(word, "codec:"); ok {
			codecs = append(codecs, codec)
		} else if strings.HasPrefix(word, "version:") {
			s.tb.Log(word)
		} else {
			read = append(read, word)
		}
	}
	s.expectCommitted(topic, len(read))
	if !s.secure && len(s.stored(topic+"-new")) != 1 {
		s.tb.Error("the topic that was created on use lacks its record")
	}
	return codecs, read
}

func TestRsyslogShipsLinesAndReadsInAGroup(t *testing.T) {
	clientsDir(t)
	s, _ := startCluster(t, local.KafkaTLS)
	s.createTopic("syslog", 1)
	s.createTopic("native", 1)
	_, err := s.connect().Publisher("native").Publish(within(t), client.Record{Value: []byte("third")})
	must(t, err)
	dir := t.TempDir()
	lines, copied, config := filepath.Join(dir, "app.log"), filepath.Join(dir, "copy.log"), filepath.Join(dir, "rsyslog.conf")
	must(t, os.WriteFile(lines, []byte("first\nsecond\n"), 0o600))
	login := fmt.Sprintf(`"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "sasl.username=%s", "sasl.password=%s", "ssl.ca.location=%s"`,
		defaultUser, s.context.APIKey, s.caFile())
	must(t, os.WriteFile(config, fmt.Appendf(nil, `global(workDirectory=%[1]q)
module(load="imfile")
module(load="imkafka")
module(load="omkafka")
template(name="line" type="string" string="%%rawmsg%%")
ruleset(name="ship") { action(type="omkafka" broker=[%[2]q] topic="syslog" template="line" confParam=[%[3]s]) }
ruleset(name="copy") { action(type="omfile" file=%[4]q template="line") }
input(type="imfile" file=%[5]q tag="app" ruleset="ship")
input(type="imkafka" broker=[%[2]q] topic="native" consumergroup="native" ruleset="copy"
  confParam=[%[3]s, "auto.offset.reset=earliest", "auto.commit.interval.ms=100"])
`, dir, s.seeds[0], login, copied, lines), 0o600))
	cmd := exec.CommandContext(t.Context(), "/usr/sbin/rsyslogd", "-n", "-f", config, "-i", filepath.Join(dir, "pid"))
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	s.fetch("syslog", 2)
	eventually(t, "rsyslog has copied the record", func() bool {
		read, _ := os.ReadFile(copied) // it does not exist at first
		return len(read) > 0
	})
	if read, err := os.ReadFile(copied); string(read) != "third" {
		t.Errorf("copied %q: %v", read, err)
	}
	if got := s.stored("syslog"); string(got[0].Value) != "first" || string(got[1].Value) != "second" {
		t.Errorf("shipped %q and %q", got[0].Value, got[1].Value)
	}
	g := s.group("native")
	eventually(t, "rsyslog has committed", func() bool { return g.offsets()["native/0"] == 1 })
}
