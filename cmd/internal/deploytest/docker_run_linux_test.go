// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"os/exec"
	"reflect"
	"testing"
)

func TestREADMEAndGuideRunTheSameContainer(t *testing.T) {
	if readme, guide := documented("README.md", "docker run"), documented(deployGuide, "-p 127.0.0.1:7420-"); readme != guide {
		t.Errorf("the README has\n%sand the guide\n%s", readme, guide)
	}
}

func TestDockerRun(t *testing.T) {
	s := newTerminal(t, "single")
	example := exec.Command("go", "build", "-o", s.dir+"/bin/orders", "./examples/orders")
	example.Dir = checkout
	must(output(example))

	s.follow("README.md", "docker run")
	s.run("margay stream create orders --shards 2")
	s.run("margay pub orders over-quic")
	s.run("margay pub orders over-tcp --address margay+tls://127.0.0.1:7420")
	s.run("orders")
	s.runSDKs()
	s.run("echo over-kafka | kcat -P -b 127.0.0.1:9092 -t orders")
	s.run("margay status")
	s.expect("docker logs "+s.name+" 2>&1", "the Kafka listener has neither TLS nor a login")
	stored := []string{"over-quic", "over-tcp", "shipped", "python", "typescript", "over-kafka"}
	checkRecords := func(kafka string) {
		s.Helper()
		s.expect("margay sub orders --from earliest --end", stored...)
		s.expect("kcat -C -b "+kafka+" -t orders -e -q", stored...)
		s.signIn("margay console", trustOf(s.storedContext("local")))
	}
	checkRecords("127.0.0.1:9092")
	s.step("all clients work")

	wait, stop := s.start("margay gateway")
	s.Cleanup(func() { stop(); wait() })
	s.expect("margay probe http://127.0.0.1:7424/readyz")
	s.signIn("margay console --gateway http://127.0.0.1:7424", nil)
	s.run(s.adapt(deployGuide, "docker cp") + "XDG_CONFIG_HOME=$PWD/none margay stream info orders")

	s.run("docker restart " + s.name)
	checkRecords("127.0.0.1:9092")
	s.step("restarted")

	first := s.storedContext("local")
	s.run("docker rm --force " + s.name)
	s.follow("README.md", "docker run")
	checkRecords("127.0.0.1:9092")
	if !reflect.DeepEqual(s.storedContext("local"), first) {
		t.Error("a new container has changed the context")
	}
	s.step("replaced")

	s.run("docker rm --force " + s.name)
	s.follow(deployGuide, "8420")
	checkRecords("127.0.0.1:8422")
	s.step("moved to other ports")
}
