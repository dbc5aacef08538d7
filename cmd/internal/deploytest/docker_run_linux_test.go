// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"os/exec"
	"reflect"
	"testing"
)

func TestDockerRun(t *testing.T) {
	s := newTerminal(t, "single")
	example := exec.Command("go", "build", "-o", s.dir+"/bin/orders", "./examples/orders")
	example.Dir = checkout
	must(output(example))

	s.follow(deployGuide, "docker run")
	s.run("margay stream create orders --shards 2")
	s.run("margay pub orders over-quic")
	s.run("margay pub orders over-tcp --address margay+tls://127.0.0.1:7420")
	s.run("orders")
	s.runSDKs()
	s.run("margay status")
	stored := []string{"over-quic", "over-tcp", "shipped", "python", "typescript"}
	checkRecords := func() {
		s.Helper()
		s.expect("margay sub orders --from earliest --end", stored...)
		s.signIn("margay console", trustOf(s.storedContext("local")))
	}
	checkRecords()
	s.step("all clients work")

	wait, stop := s.start("margay gateway")
	s.Cleanup(func() { stop(); wait() })
	s.expect("margay probe http://127.0.0.1:7424/readyz")
	s.signIn("margay console --gateway http://127.0.0.1:7424", nil)
	s.run(s.adapt(deployReference, "docker cp") + "XDG_CONFIG_HOME=$PWD/none margay stream info orders")

	s.run("docker restart " + s.name)
	checkRecords()
	s.step("restarted")

	first := s.storedContext("local")
	s.run("docker rm --force " + s.name)
	s.follow(deployGuide, "docker run")
	checkRecords()
	if !reflect.DeepEqual(s.storedContext("local"), first) {
		t.Error("a new container has changed the context")
	}
	s.step("replaced")

	s.run("docker rm --force " + s.name)
	s.follow(deployReference, "8420")
	checkRecords()
	local := s.storedContext("local")
	login := "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=default/default\nsasl.password=" + local.APIKey +
		"\nssl.ca.location=" + write(s.dir+"/ca.crt", local.CA, 0o644) + "\n"
	s.expect("kcat -C -F "+write(s.dir+"/kcat.conf", login, 0o600)+" -b 127.0.0.1:8422 -t orders -e -q", stored...)
	s.step("moved to other ports")
}
