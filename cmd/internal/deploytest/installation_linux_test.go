// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/await"
)

// smallNode lets one machine with two cores schedule all pods. Its pause suits the lab's DNS cache.
const smallNode = " --set minReadySeconds=6,broker.onePerNode=false,broker.resources.requests.cpu=50m,broker.resources.requests.memory=256Mi"

// appBinary is the program in testdata/app.
var appBinary = containersDir + "/app"

// installation is the release "margay" in a namespace of a real cluster. Its applications run in
// a second namespace.
type installation struct {
	*testing.T
	dir       string
	namespace string
	admin     string // the pod that runs commands
	began     time.Time
}

func newInstallation(t *testing.T, l *lab, namespace, admin string) *installation {
	in := &installation{T: t, dir: directory(l.dir+"/"+namespace, 0, 0, 0o755), namespace: namespace, admin: admin, began: time.Now()}
	in.must("kubectl create namespace " + namespace)
	in.must("kubectl create namespace " + namespace + "-apps")
	in.must("kubectl label namespace " + namespace + " pod-security.kubernetes.io/enforce=restricted")
	t.Cleanup(func() {
		in.describeFailure()
		in.must("kubectl delete --wait=false namespace " + namespace + " " + namespace + "-apps")
	})
	return in
}

func (in *installation) describeFailure() {
	if !in.Failed() {
		return
	}
	for _, namespace := range []string{in.namespace, in.namespace + "-apps"} {
		for _, command := range []string{"get pods -o wide", "events --types=Warning", "logs --prefix --tail=15 -l app.kubernetes.io/name"} {
			out, err := run("kubectl -n " + namespace + " " + command)
			in.Log(out, err)
		}
	}
}

// must is like [run], and fails the test on an error.
func (in *installation) must(command string, args ...string) string {
	in.Helper()
	out, err := run(command, args...)
	if err != nil {
		in.Fatal(err)
	}
	return out
}

func (in *installation) kubectl(command string, args ...string) string {
	in.Helper()
	return in.must("kubectl -n "+in.namespace+" "+command, args...)
}

func (in *installation) helm(command string) string {
	in.Helper()
	return in.must("helm -n " + in.namespace + " " + command)
}

// step logs the start of a part of the test.
func (in *installation) step(what string) {
	in.Helper()
	in.Logf("%v: %s", time.Since(in.began).Round(time.Second), what)
}

func (in *installation) await(what string, try func() error) {
	in.Helper()
	await.Poll{Every: 2 * time.Second, Limit: 5 * time.Minute}.NoError(in, what, try)
}

// eventually repeats a command until it succeeds, and returns its output.
func (in *installation) eventually(command string, args ...string) (out string) {
	in.Helper()
	in.await(command, func() (err error) {
		out, err = run(command, args...)
		return err
	})
	return out
}

// margay repeats a command in the administrator's pod until it succeeds.
func (in *installation) margay(args string) string {
	in.Helper()
	return in.eventually("kubectl -n " + in.namespace + " exec " + in.admin + " -- margay " + args)
}

// awaitHealthy waits until a StatefulSet has that many ready pods, and the status is healthy.
func (in *installation) awaitHealthy(set string, pods int) {
	in.Helper()
	in.kubectl(fmt.Sprintf("wait statefulset/%s --for=jsonpath={.status.readyReplicas}=%d --timeout=5m", set, pods))
	in.margay("status")
}

// podField returns a field of each pod of a component, in the order of their names.
func (in *installation) podField(component, field string) []string {
	in.Helper()
	return strings.Fields(in.kubectl("get pods -l app.kubernetes.io/component=" + component + " -o jsonpath={.items[*]" + field + "}"))
}

// update runs the script that replaces the outdated pods, and returns their number.
func (in *installation) update() int {
	in.Helper()
	return strings.Count(in.must("env TIMEOUT=300 "+repository+"deploy/helm/update.sh margay --namespace "+in.namespace), "replacing")
}

// refuses requires that an upgrade fails with a message.
func (in *installation) refuses(flags, want string) {
	in.Helper()
	if _, err := run("helm -n " + in.namespace + " upgrade margay " + chart + " " + flags); !strings.Contains(fmt.Sprint(err), want) {
		in.Errorf("upgrade with %q: %v", flags, err)
	}
}

// startApplications creates the stream "orders" and a context. It starts the pod "writer", which
// publishes numbers, and the pod "shell" for other programs.
func (in *installation) startApplications() {
	in.Helper()
	in.margay("stream create orders --shards 3")
	context := write(in.dir+"/app.yaml", in.margay("key create app --grant *:* --context-out -"), 0o600)
	apps := "kubectl -n " + in.namespace + "-apps "
	in.must(apps + "create secret generic app --from-file=" + context)
	for name, command := range map[string][]string{"writer": {appBinary}, "shell": nil} {
		in.eventually(apps+"create -f", write(in.dir+"/pod.json", applicationPod(name, command), 0o600))
	}
	in.must(apps + "wait --for=condition=Ready pod/writer pod/shell --timeout=5m")
}

// program returns the real path of an installed program.
func program(name string) string { return must(filepath.EvalSymlinks(must(exec.LookPath(name)))) }

func python() string {
	return program(cmp.Or(os.Getenv("MARGAY_TEST_PYTHON"), checkout+"/bin/python/bin/python"))
}

// applicationPod describes a pod that has the context, and the machine's interpreters and libraries.
func applicationPod(name string, command []string) string {
	type fields = map[string]any
	volumes := []fields{{"name": "context", "secret": fields{"secretName": "app"}}}
	mounts := []fields{{"name": "context", "mountPath": "/context"}}
	prefix := func(program string) string { return filepath.Dir(filepath.Dir(program)) }
	mounted := map[string]bool{}
	for i, path := range []string{"/usr", "/lib", "/lib64", checkout, prefix(python()), prefix(program("node"))} {
		if _, err := os.Stat(path); err != nil || mounted[path] {
			continue
		}
		mounted[path] = true
		volumes = append(volumes, fields{"name": fmt.Sprint("host", i), "hostPath": fields{"path": path}})
		mounts = append(mounts, fields{"name": fmt.Sprint("host", i), "mountPath": path, "readOnly": true})
	}
	env := []fields{{"name": "MARGAY_CONTEXT", "value": "/context/app.yaml"}, {"name": "PYTHONPATH", "value": checkout + "/sdk/python/src"}}
	return string(must(json.Marshal(fields{
		"apiVersion": "v1", "kind": "Pod", "metadata": fields{"name": name, "labels": fields{"app.kubernetes.io/name": name}},
		"spec": fields{
			"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": false, "volumes": volumes,
			"containers": []fields{{
				"name": name, "image": toolsImage.name(), "command": command, "env": env, "volumeMounts": mounts,
				// On a busy machine, a pod without a request gets almost no CPU time.
				"resources": fields{"requests": fields{"cpu": "100m"}},
			}},
		},
	})))
}

// inShell runs a command in an application's pod.
func (in *installation) inShell(args ...string) string {
	in.Helper()
	return in.must("kubectl -n "+in.namespace+"-apps exec shell -- /bin/timeout 120", args...)
}

// records counts how often the stream holds each value.
func (in *installation) records() map[string]int {
	in.Helper()
	counts := map[string]int{}
	for value := range strings.FieldsSeq(in.margay("sub orders --from earliest --end -o raw")) {
		counts[value]++
	}
	return counts
}

// checkLanguages requires that a program in each language publishes with the context alone.
func (in *installation) checkLanguages() {
	in.Helper()
	sources := must(filepath.Abs("testdata/app"))
	in.inShell(appBinary, "go")
	in.inShell(python(), sources+"/app.py", "python")
	in.inShell(program("node"), sources+"/app.mjs", "typescript")
	stored := in.records()
	for _, value := range []string{"go", "python", "typescript"} {
		if stored[value] != 1 {
			in.Errorf("the stream holds %q %d times", value, stored[value])
		}
	}
}

// written returns the writer's acknowledged values, and its errors.
func (in *installation) written() (acknowledged, failures []string) {
	in.Helper()
	for line := range strings.Lines(in.must("kubectl -n " + in.namespace + "-apps logs writer")) {
		if strings.HasPrefix(line, "failed:") {
			failures = append(failures, line)
		} else {
			acknowledged = append(acknowledged, strings.TrimSpace(line))
		}
	}
	return acknowledged, failures
}

// checkRecords waits for more acknowledgements, and requires that the stream holds every
// acknowledged value once. It returns the writer's errors so far.
func (in *installation) checkRecords() (failures []string) {
	in.Helper()
	before, _ := in.written()
	var acknowledged []string
	in.await("the writer", func() error {
		if acknowledged, failures = in.written(); len(acknowledged) < len(before)+30 {
			return fmt.Errorf("it has stopped at %d records: %v", len(acknowledged), failures)
		}
		return nil
	})
	stored := in.records()
	for _, value := range acknowledged {
		if stored[value] != 1 {
			in.Fatalf("the stream holds the acknowledged value %q %d times", value, stored[value])
		}
	}
	in.Logf("all %d acknowledged records are stored; %d publishes have failed", len(acknowledged), len(failures))
	return failures
}
