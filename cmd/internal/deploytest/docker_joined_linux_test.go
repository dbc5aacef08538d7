// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"encoding/json"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

const (
	joinedGateways = "https://127.0.0.1:7423,https://127.0.0.1:7433,https://127.0.0.1:7443"
	rollingUpdate  = "for node in n1 n2 n3" // selects a block of the guide
)

// startJoined follows the guide to three joined nodes with the stream "orders".
func startJoined(t *testing.T, name string) *terminal {
	s := newTerminal(t, name)
	s.enterProject("joined")
	s.follow(deployGuide, "cd deploy/joined")
	s.step("formed")
	return s
}

// awaitNodes waits until the cluster is healthy, and then requires exactly these nodes.
func (s *terminal) awaitNodes(names ...string) {
	s.Helper()
	s.expect("docker compose exec n3 margay status")
	got := strings.Fields(s.run("docker compose exec n3 margay node list -o raw | awk '{ print $1 }'"))
	if strings.Join(got, " ") != strings.Join(names, " ") {
		s.Fatalf("the cluster has the nodes %v, want %v", got, names)
	}
}

func (s *terminal) addressOf(service string) string {
	s.Helper()
	return s.run(`docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' $(docker compose ps -q ` + service + ")")
}

// leader returns the node that leads the first shard of "orders".
func (s *terminal) leader() string {
	s.Helper()
	var first struct{ Leader string }
	list := s.run("docker compose exec n3 margay shard list orders -o json")
	check(json.NewDecoder(strings.NewReader(list)).Decode(&first))
	if first.Leader == "" {
		s.Fatalf("no leader in %s", list)
	}
	return first.Leader
}

func TestDockerJoinedNodes(t *testing.T) {
	s := startJoined(t, "joined")
	app := s.storedContext("joined")
	s.runSDKs()
	s.signIn("margay console", trustOf(app))
	s.run("margay stream create host --shards 3; margay pub host native")
	s.expect("margay sub host --from earliest --end", "native")
	s.expect("docker compose exec n2 margay sub orders --from earliest --end", "python", "typescript")
	w := s.startWriter(app)
	w.verify("n1", "the host's clients work")

	leader := s.leader()
	s.run("docker compose kill " + leader)
	w.verify(map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[leader], "killed the leader "+leader)
	s.run("docker compose up -d --wait")

	// Another network takes the project's subnet while the project is down.
	before := s.addressOf("n1")
	subnet := s.run("docker network inspect --format '{{(index .IPAM.Config 0).Subnet}}' " + s.name + "_default")
	s.run("docker compose down; docker network create --subnet " + subnet + " " + s.name + "-squatter; docker compose up -d --wait")
	if after := s.addressOf("n1"); after == before {
		t.Fatalf("n1 still has the address %s", after)
	}
	w.verify("n1", "changed all addresses")

	loseFirstVolume := "docker compose kill n1; docker compose rm --force n1; docker volume rm " + s.name + "_n1"
	s.run(loseFirstVolume + "; docker compose up -d --wait")
	s.awaitNodes("n1", "n2", "n3")
	w.verify("n1", "replaced the first node's volume")

	s.run("docker compose stop n2 n3; " + loseFirstVolume + "; docker compose up -d n1")
	s.checkWaitsAlone()
	s.run("docker compose up -d --wait")
	s.awaitNodes("n1", "n2", "n3")
	w.verify("n1", "replaced it while the others were down")
	// Without n2, every write needs the copies that n1 has rebuilt.
	s.run("docker compose kill n2")
	w.verify("n1", "killed the second node")
	s.run("docker compose up -d --wait")

	const fourth = "  n4:\n    <<: *node\n    command: [--name=n4]\n    volumes: [n4:/var/lib/margay, peers:/var/lib/margay-peers]\n"
	file := s.cwd + "/compose.yaml"
	write(file, strings.NewReplacer("n1,n2,n3", "n1,n2,n3,n4", "\nvolumes:\n", fourth+"volumes:\n  n4:\n").Replace(read(file)), 0o644)
	s.run("docker compose up -d --wait n4")
	s.follow(deployGuide, rollingUpdate)
	s.awaitNodes("n1", "n2", "n3", "n4")
	w.verify("n4", "added a fourth node, and updated the others")

	s.run("docker compose exec n1 margay node drain n4 --wait; docker compose rm -sf n4; docker compose exec n1 margay node remove n4")
	w.verify("n1", "removed the fourth node")
}

func TestDockerBackup(t *testing.T) {
	s := startJoined(t, "backup")
	s.run("docker compose exec n2 margay pub orders saved --key k")
	s.follow(deployReference, "n1 backup")
	s.follow(deployReference, "n1 restore")
	s.expect("docker compose exec n3 margay sub orders --from earliest --end", "saved")
	s.run("margay stream info orders") // the host's context has survived
}

// checkWaitsAlone requires that n1 has tried its peers, and has not founded a cluster.
func (s *terminal) checkWaitsAlone() {
	s.Helper()
	s.expect("docker compose logs n1", "waiting for peers")
	if out, err := s.try("docker compose exec n1 margay context show"); err == nil {
		s.Fatalf("n1 has founded a cluster:\n%s", out)
	}
}

func TestDockerUpgrade(t *testing.T) {
	s := newTerminal(t, "upgrade")
	s.enterProject("joined")
	s.env = append(s.env, "RELEASED_IMAGE="+releasedImage.build(t))
	released := "docker compose -f " + checkout + "/cmd/internal/deploytest/testdata/invited.yaml "
	s.run(released + "up -d n1")
	s.expect(released + "exec n1 margay status")
	s.run("MARGAY_JOIN=$(" + released + "exec n1 margay node invite --count 2 -o raw) " + released + "up -d n2 n3")
	s.expect(released+"exec n3 margay node list", "n1", "n2", "n3")
	s.awaitNodes("n1", "n2", "n3")
	s.run(released + "exec n1 margay stream create orders --shards 3 --replicas 3")
	s.run(released + "cp n1:/var/lib/margay/data/context.yaml app.yaml")
	w := s.startWriter(must(control.LoadContext(s.cwd + "/app.yaml")))
	w.verify("n1", "the release is running")

	s.follow(deployGuide, rollingUpdate)
	s.awaitNodes("n1", "n2", "n3")
	images := s.run("docker inspect --format '{{.Config.Image}}' $(docker compose ps -q) | sort -u")
	if images != currentImage.name() {
		t.Fatalf("the nodes run %s", images)
	}
	w.verify("n3", "upgraded")

	// The secret must admit nodes to a cluster that was formed without it.
	s.run("docker compose kill n1; docker compose rm --force n1; docker volume rm " + s.name + "_n1; docker compose up -d --wait")
	s.awaitNodes("n1", "n2", "n3")
	w.verify("n1", "replaced the first node's volume")
}

func TestDockerMonitoring(t *testing.T) {
	dockerEngine(t).providePrometheus(t)
	s := startJoined(t, "monitored")
	s.run(strings.Replace(s.adapt(deployReference, "COMPOSE_FILE="), "kafka.yaml", "kafka-no-login.yaml", 1))
	s.step("added Prometheus and Kafka")

	s.run("for p in 0 1 2; do echo kafka-$p | kcat -P -b 127.0.0.1:9092 -t orders -p $p; done")
	s.expect("kcat -b 127.0.0.1:9093 -G billing -X auto.offset.reset=earliest -e -q orders", "kafka-0", "kafka-1", "kafka-2")
	for _, args := range []string{
		"cache create prices", "put prices tea 3", "get prices tea",
		"queue create jobs", "push jobs one", "consume jobs --group workers --ack --count 1",
	} {
		s.expect("docker compose exec n1 margay " + args)
	}
	s.startWriter(s.storedContext("joined"))

	monitor := prometheus{s.lab, "127.0.0.1"}
	monitor.awaitData("sum(up) == 6")
	monitor.checkDashboard(func() {})
	monitor.checkRuleSelectors()
	monitor.awaitData(`margay_kafka_group_lag_records{group=~".*billing"} + margay_kafka_group_uncommitted_records`)
	// A series that both ports of a node exported would count twice in the dashboard's sums.
	monitor.awaitData(`absent(count by (__name__) ({__name__=~"margay_.*", __name__!="margay_build_info", instance="n1:7421"}) ` +
		`and on (__name__) count by (__name__) ({instance="n1:7423"}))`)
	monitor.awaitData(noAlerts)
	s.step("every query has data")

	s.run("docker compose kill n1")
	monitor.awaitAlerts("ShardsUnderReplicated", "BrokerDown", "TargetDown")
	s.run("docker compose kill n2")
	monitor.awaitData("sum(up) == 2")
	monitor.awaitAlerts("FailoverImpossible", "ShardsUnavailable")
	s.run("docker compose up -d --wait")
	monitor.awaitData(noAlerts)
	s.step("alerts have fired and cleared")
}

func TestDockerSeparateControlPlane(t *testing.T) {
	s := newTerminal(t, "separate")
	s.engine.providePrometheus(t)
	s.engine.providePostgres(t)
	s.enterProject("compose")
	s.follow(deployReference, "cd deploy/compose")
	s.expect("docker compose exec cp1 margay pub orders first")
	app := must(control.LoadContext(s.dir + "/app.yaml"))
	s.awaitRecord("http://127.0.0.1:7424", app.APIKey, nil, "first")
	prometheus{s.lab, "127.0.0.1"}.awaitData("sum(up) == 7")
	s.step("serving")

	s.run("docker compose down; docker compose up -d")
	s.awaitRecord("http://127.0.0.1:7424", app.APIKey, nil, "first")
	s.step("serving from new containers")
}
