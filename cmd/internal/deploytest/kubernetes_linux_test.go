// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestKubernetes runs the chart under a real kubelet. Its subtests share Kubernetes, and run one
// at a time, because several installations overload two cores.
func TestKubernetes(t *testing.T) {
	needContainers(t)
	if labDir() == "" {
		currentImage.export(t)
		releasedImage.export(t)
		exportToolsImage(t)
		must(run("go build -o", appBinary, "./testdata/app"))
		t.Cleanup(removePodCgroups)
	}
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	t.Log(runInLab(t, func(l *lab) {
		l.startKubernetes(toolsImage, currentImage, releasedImage)
		l.createVolumes(11)
		l.Run("Joined", func(t *testing.T) { testJoinedNodes(newInstallation(t, l, "joined", "margay-node-0")) })
		l.Run("Upgrade", func(t *testing.T) { testUpgrade(newInstallation(t, l, "upgrade", "margay-controlplane-0"), l) })
		l.Run("External", func(t *testing.T) { testExternalNames(newInstallation(t, l, "external", "margay-node-0")) })
	}, "-test.run=^TestKubernetes$/"+subtests, "-test.timeout=40m", "-test.v"))
}

func exportToolsImage(t *testing.T) {
	e := dockerEngine(t)
	standIn{name: toolsImage.name(), config: []string{`CMD ["/bin/sleep", "86400"]`}}.load(t, e)
	must(e.docker("save", "--output", toolsImage.archive(), toolsImage.name()))
	must(e.docker("image", "rm", toolsImage.name()))
}

func testJoinedNodes(in *installation) {
	const set = "margay-node"
	in.helm("install margay " + chart + " --set mode=joined,kafka.enabled=true,image=" + currentImage.name() + smallNode)
	in.awaitHealthy(set, 3)
	in.step("the cluster has formed")
	in.startApplications()
	in.checkLanguages()
	in.checkServices()
	in.refuses("--reuse-values --set mode=separate", "installed with mode=joined")
	in.refuses("--set image=other", "installed with mode=joined") // this resets the mode to its default

	in.step("killing a leader")
	leader := regexp.MustCompile(`"leader":"([^"]+)"`).FindStringSubmatch(in.margay("shard list orders -o json"))[1]
	container := in.kubectl("get pod " + leader + " -o jsonpath={.status.containerStatuses[0].containerID}")
	in.must("ctr -a " + containerd + " -n k8s.io task kill -s KILL " + strings.TrimPrefix(container, "containerd://"))
	in.kubectl("wait pod/" + leader + " --for=jsonpath={.status.containerStatuses[0].restartCount}=1 --timeout=5m")
	in.checkRecords()
	in.awaitHealthy(set, 3)

	in.step("deleting all pods")
	addresses := in.podField("node", ".status.podIP")
	in.kubectl("delete pods --all")
	in.awaitHealthy(set, 3)
	if now := in.podField("node", ".status.podIP"); slices.ContainsFunc(now, func(ip string) bool { return slices.Contains(addresses, ip) }) {
		in.Fatalf("the addresses were %v, and are %v", addresses, now)
	}
	in.checkRecords()

	in.step("deleting the first node's volume")
	ca := in.margay("ca status -o raw")
	volume := func() string { return in.kubectl("get pvc data-margay-node-0 -o jsonpath={.spec.volumeName}") }
	lost := volume()
	in.kubectl("delete pvc/data-margay-node-0 pod/margay-node-0")
	in.awaitHealthy(set, 3)
	if volume() == lost || in.margay("ca status -o raw") != ca {
		in.Fatal("the node has kept its volume, or founded another cluster")
	}
	in.checkRecords()

	in.step("adding a node")
	secret := func() string { return in.kubectl("get secret margay-join -o jsonpath={.data.secret}") }
	first := secret()
	in.helm("upgrade margay " + chart + " --reuse-values --set broker.replicas=4")
	in.awaitHealthy(set, 4)
	if nodes := in.margay("node list -o json"); strings.Count(nodes, `"state":"up"`) != 4 {
		in.Errorf("want four nodes:\n%s", nodes)
	}
	if in.update() != 0 || secret() != first {
		in.Error("adding a node has made pods outdated, or replaced the secret")
	}
	failures := in.checkRecords()

	in.step("updating the pods")
	in.helm("upgrade margay " + chart + " --reuse-values --set broker.config.log.format=json")
	if replaced := in.update(); replaced != 4 {
		in.Errorf("the script has replaced %d pods", replaced)
	}
	if added := in.checkRecords()[len(failures):]; len(added) > 0 {
		in.Errorf("publishes have failed during the update: %v", added)
	}

	in.step("removing a node")
	in.margay("node drain margay-node-3 --wait")
	in.helm("upgrade margay " + chart + " --reuse-values --set broker.replicas=3")
	in.kubectl("wait --for=delete pod/margay-node-3 --timeout=5m")
	in.margay("node remove margay-node-3")
	in.awaitHealthy(set, 3)
	in.checkRecords()
}

// checkServices uses the Kafka port, the gateway's service and the PodMonitor's endpoints of joined nodes.
func (in *installation) checkServices() {
	ca := in.margay("ca status -o raw")
	key := strings.TrimSpace(in.margay("key create services --grant *:*"))
	service := func(name string) string { return "margay-" + name + "." + in.namespace + ".svc" }
	const kcat = `echo "$1" >/tmp/ca.crt && echo kafka | "$2" -P -t orders -b "$3" -X security.protocol=SASL_SSL \
		-X ssl.ca.location=/tmp/ca.crt -X sasl.mechanism=PLAIN -X sasl.username=default/default -X sasl.password="$4"`
	in.inShell("sh", "-c", kcat, "sh", ca, program("kcat"), service("node")+":9092", key)
	if in.records()["kafka"] != 1 {
		in.Error("the stream lacks the record of the Kafka client")
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	expect := func(url, key, name, want string) {
		in.await(url, func() error {
			body, err := get(url, key, &tls.Config{RootCAs: roots, ServerName: name})
			if err == nil && !strings.Contains(body, want) {
				err = fmt.Errorf("the response lacks %q", want)
			}
			return err
		})
	}
	gateway := "https://" + in.kubectl("get service margay-gateway -o jsonpath={.spec.clusterIP}") + ":7424"
	expect(gateway+"/v1/tenants/default/namespaces/default/streams/orders/records", key, service("gateway"), "offset")

	// The cluster has no Prometheus Operator, so this follows the rendered PodMonitor.
	objects, metricsKey := render(joinedMode+",monitoring.keySecret=metrics"), in.margay("key create prometheus --grant metrics")
	endpoints := objects["PodMonitor/m-monitoring"].Spec.PodMetricsEndpoints
	for _, address := range in.podField("node", ".status.podIP") {
		p := pod{&container{host: &host{ip: address}}, objects[nodes].Spec.Template.Spec.Containers[0]}
		for i, want := range []string{"margay_broker_certificate_expiry", "margay_controlplane_broker_up"} {
			expect(p.url(endpoints[i].Scheme, endpoints[i].Port, "/metrics"), metricsKey, endpoints[i].TLSConfig.ServerName, want)
		}
	}
}

func testExternalNames(in *installation) {
	in.helm("install margay " + chart + " --set mode=joined,external.domain=external.test,image=" + currentImage.name() + smallNode)
	in.awaitHealthy("margay-node", 3)
	in.startApplications()
	if context := read(in.dir + "/app.yaml"); strings.Contains(context, ".svc") || !strings.Contains(context, "margay-node-2.external.test:7423") {
		in.Error("the context does not list the external names alone")
	}
	in.checkLanguages()
	in.checkRecords()
}

func testUpgrade(in *installation, l *lab) {
	db := l.postgresContainer(l.newHost())
	db.env = append(db.env, "POSTGRES_USER=margay", "POSTGRES_PASSWORD=secret")
	check(db.do(func() error { return ip("route add default via " + nodeIP) }))
	db.start()

	in.must(needContainers(in.T) + " cert --dir " + in.dir + "/ca")
	in.kubectl("create secret generic margay-ca --from-file=" + in.dir + "/ca")
	in.kubectl("create secret generic margay-postgres --from-literal=url=postgres://margay:secret@" + db.ip + "/margay?sslmode=disable")
	in.helm("install margay " + releasedTree() + "/deploy/helm/margay --set image=" + releasedImage.name() + smallNode)
	in.awaitHealthy("margay-broker", 3)
	in.step("the release is running")
	in.startApplications()
	in.checkRecords()

	// The new chart alone must leave the brokers as they are.
	revision := func() string { return in.kubectl("get statefulset margay-broker -o jsonpath={.metadata.generation}") }
	before := revision()
	in.helm("upgrade margay " + chart + " --reuse-values")
	if revision() != before {
		in.Error("the chart has changed the brokers' StatefulSet")
	}
	in.refuses("--reuse-values --set mode=joined", "installed with mode=separate")

	in.step("upgrading")
	in.helm("upgrade margay " + chart + " --reuse-values --set image=" + currentImage.name())
	if replaced := in.update(); replaced != 5 {
		in.Errorf("the script has replaced %d pods", replaced)
	}
	in.kubectl("rollout status deployment/margay-gateway --timeout=5m")
	in.step("the upgrade is complete")
	if failures := in.checkRecords(); len(failures) > 0 {
		in.Errorf("publishes have failed during the upgrade: %v", failures)
	}
	in.checkLanguages() // with the context from before the upgrade
}
