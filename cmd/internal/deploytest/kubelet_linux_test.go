// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// This file starts a Kubernetes cluster of one node in a lab. No route leads out of the lab, so no
// command can reach a cluster of the user's.

const (
	nodeIP     = "192.0.2.254" // the lab's own address, at which CoreDNS also listens
	podNetwork = "198.51.100.0/24"
	services   = "203.0.113.0/24"
	containerd = "/run/containerd/containerd.sock"
	cgroups    = "/sys/fs/cgroup"
)

var (
	// toolsImage holds busybox. It is each pod's sandbox, and runs the applications.
	toolsImage = image{tag: "tools"}
	podCgroup  = "/" + ownPrefix + "-pods"
)

// startKubernetes returns once the node can run pods. kubectl and helm then use this cluster.
func (l *lab) startKubernetes(images ...image) {
	l.shieldMachine()
	l.configureKubernetes()
	dir, kubeconfig := l.dir, " --kubeconfig="+os.Getenv("KUBECONFIG")
	l.daemon("containerd --config=" + dir + "/containerd.toml")
	l.daemon("etcd --unsafe-no-fsync --data-dir=" + dir + "/etcd")
	l.daemon("kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=" + nodeIP +
		" --cert-dir=" + dir + "/api --token-auth-file=" + dir + "/tokens.csv --service-cluster-ip-range=" + services +
		" --service-account-issuer=lab --service-account-key-file=" + dir + "/accounts.key" +
		" --service-account-signing-key-file=" + dir + "/accounts.key --kubelet-preferred-address-types=InternalIP")
	for _, i := range images {
		l.await("containerd", func() error {
			_, err := run("ctr -a " + containerd + " -n k8s.io images import " + i.archive())
			return err
		})
	}
	l.await("the API server", func() error {
		_, err := run("kubectl get --raw /readyz")
		return err
	})

	l.daemon("kube-controller-manager --leader-elect=false --secure-port=0 --flex-volume-plugin-dir=" + dir + "/plugins" + kubeconfig)
	l.daemon("kube-scheduler --leader-elect=false --secure-port=0" + kubeconfig)
	l.daemon("kubelet --config=" + dir + "/kubelet.yaml --root-dir=" + dir + "/kubelet --node-ip=" + nodeIP + kubeconfig)
	// With other values, kube-proxy would change the machine's connection tracking.
	l.daemon("kube-proxy --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0" +
		" --oom-score-adj=0 --cluster-cidr=" + podNetwork + kubeconfig)
	l.daemon("coredns -conf " + dir + "/Corefile")
	l.await("the node", func() error {
		_, err := run("kubectl wait --for=condition=Ready node/lab --timeout=10s")
		return err
	})
}

// shieldMachine keeps the programs from changing the machine's files and kernel settings.
func (l *lab) shieldMachine() {
	check(unix.Sethostname([]byte("lab")))
	check(unix.Mount("proc", "/proc", "proc", 0, ""))
	for _, dir := range []string{"/run", "/var/lib", "/var/log"} {
		check(unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=755"))
	}
	// The kubelet insists on these values, which apply to the whole machine. It reads these files
	// instead, and with protectKernelDefaults it would stop rather than write another.
	for name, value := range map[string]string{
		"vm/overcommit_memory": "1", "vm/panic_on_oom": "0", "kernel/panic": "10", "kernel/panic_on_oops": "1",
		"kernel/keys/root_maxkeys": "1000000", "kernel/keys/root_maxbytes": "25000000",
	} {
		check(unix.Mount(write(l.dir+"/sysctl/"+name, value, 0o644), "/proc/sys/"+name, "", unix.MS_BIND, ""))
	}
	// The mounts are private by now, so this shares them only with the containers.
	check(unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""))
}

func (l *lab) configureKubernetes() {
	check(ip("link set lo up", "route add "+services+" dev lab"))
	for _, root := range cgroupRoots() {
		check(os.MkdirAll(root+podCgroup, 0o755))
		for _, name := range []string{"/cpuset.cpus", "/cpuset.mems"} {
			if all, err := os.ReadFile(root + name); err == nil {
				write(root+podCgroup+name, string(all), 0o644)
			}
		}
		// By default, all pods together would get the CPU time of one process on a busy machine.
		for name, fourfold := range map[string]string{"/cpu.shares": "4096", "/cpu.weight": "400"} {
			if _, err := os.Stat(root + podCgroup + name); err == nil {
				write(root+podCgroup+name, fourfold, 0o644)
			}
		}
	}

	key := x509.MarshalPKCS1PrivateKey(must(rsa.GenerateKey(rand.Reader, 2048)))
	write(l.dir+"/accounts.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: key})), 0o600)
	values := strings.NewReplacer("$DIR", l.dir, "$TOKEN", rand.Text(), "$NODE_IP", nodeIP, "$POD_NETWORK", podNetwork,
		"$CGROUP", podCgroup, "$SANDBOX", toolsImage.name(), "$CONTAINERD", containerd)
	for _, path := range must(filepath.Glob("testdata/kubernetes/*")) {
		write(l.dir+"/"+filepath.Base(path), values.Replace(read(path)), 0o600)
	}

	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "HELM_") || strings.HasSuffix(strings.ToLower(name), "_proxy") {
			check(os.Unsetenv(name))
		}
	}
	check(os.Setenv("KUBECONFIG", l.dir+"/kubeconfig"))
	check(os.Setenv("KUBECACHEDIR", l.dir+"/cache"))
	check(os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin"))
}

// daemon starts a program that runs until the lab ends.
func (l *lab) daemon(command string) {
	words := strings.Fields(command)
	log := must(os.Create(l.dir + "/" + words[0] + ".log"))
	defer log.Close()
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	check(cmd.Start())
}

// run splits a command at spaces, appends further arguments as they are, and returns its output.
func run(command string, args ...string) (string, error) {
	words := append(strings.Fields(command), args...)
	return output(exec.Command(words[0], words[1:]...))
}

// createVolumes offers directories of the lab as persistent volumes. Each is used only once.
func (l *lab) createVolumes(count int) {
	const volume = `---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk%d}, spec: {
  capacity: {storage: 20Gi}, accessModes: [ReadWriteOnce], local: {path: %q},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
`
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, volume, i, directory(fmt.Sprint(l.dir, "/disks/", i), 0, 0, 0o755))
	}
	must(run("kubectl create -f", write(l.dir+"/volumes.yaml", text.String(), 0o600)))
}

// cgroupRoots returns the one hierarchy of cgroup v2, or those of v1.
func cgroupRoots() []string {
	if _, err := os.Stat(cgroups + "/cgroup.controllers"); err == nil {
		return []string{cgroups}
	}
	return must(filepath.Glob(cgroups + "/*"))
}

// removePodCgroups removes the only thing that outlasts the lab.
func removePodCgroups() {
	var dirs []string
	for _, root := range cgroupRoots() {
		filepath.WalkDir(root+podCgroup, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				dirs = append(dirs, path)
			}
			return nil
		})
	}
	for _, dir := range slices.Backward(dirs) {
		unix.Rmdir(dir)
	}
}
