// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"margay.dev/cmd/internal/config"
	"margay.dev/wire/control"
)

const (
	chart         = repository + "deploy/helm/margay"
	brokers       = "StatefulSet/m-broker"
	controlPlanes = "StatefulSet/m-controlplane"
	gateways      = "Deployment/m-gateway"
)

func helm(command, flags string) (string, error) {
	return output(exec.Command("helm", strings.Fields(command+" "+chart+" --namespace prod "+flags)...))
}

func render(flags string) map[string]object {
	objects := map[string]object{}
	for text := range strings.SplitSeq(must(helm("template m", flags)), "\n---\n") {
		var fields any
		var o object
		check(yaml.Unmarshal([]byte(text), &fields))
		check(json.Unmarshal(must(json.Marshal(fields)), &o))
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
	return objects
}

func TestChartRenders(t *testing.T) {
	binary(t)
	const all = "-f testdata/values.yaml --set-file monitoring.rules=" + alertsFile + ",monitoring.dashboard=" + dashboardFile
	must(helm("lint --strict", ""))
	must(helm("lint --strict", all))
	text := must(helm("template m", all))
	if text != must(helm("template m --is-upgrade", all)) || strings.Contains(text, "kind: Secret") {
		t.Error("the chart generates a secret or a random value, which an upgrade could replace")
	}
	if n := strings.Count(text, "runbook_url: https://git.example.com/margay/docs/"); n != len(rules()) {
		t.Errorf("%d of %d runbook links are absolute", n, len(rules()))
	}
	objects := render(all)
	if objects["ConfigMap/m-monitoring"].Data["margay.json"] != read(dashboardFile) {
		t.Error("the dashboard was altered")
	}
	for _, workload := range []string{brokers, controlPlanes, gateways} {
		name, labels := objects[workload].Metadata.Name, objects[workload].Spec.Template.Metadata.Labels
		budget, _ := objects["PodDisruptionBudget/"+name].Spec.Selector["matchLabels"].(map[string]any)
		if len(labels) == 0 || !maps.Equal(budget, labels) || !maps.Equal(objects["Service/"+name].Spec.Selector, labels) {
			t.Errorf("the service or the disruption budget does not select %s", workload)
		}
	}
	for setting, want := range map[string]string{
		"broker.replicas=2": "replicas", "broker.replica=5": "replica", "broker.storage=10GB": "storage", "caSecret=": "caSecret",
		"monitoring.rules=alerts.yaml": "has no groups",
	} {
		_, err := helm("template m", "--set "+setting)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(message, want) {
			t.Errorf("%s: %v", setting, err)
		}
	}
}

func TestChartLeavesUpdatesToTheScript(t *testing.T) {
	binary(t)
	objects := render("")
	for _, workload := range []string{brokers, controlPlanes} {
		if got := objects[workload].Spec.UpdateStrategy.Type; got != "OnDelete" {
			t.Errorf("%s has the update strategy %q", workload, got)
		}
	}
}

func TestBrokerPodsOutlastTheShutdownLimit(t *testing.T) {
	binary(t)
	for setting, shutdown := range map[string]config.Shutdown{
		"":                       {Grace: config.Duration(time.Second)},
		"shutdown.grace=2m":      {Grace: config.Duration(2 * time.Minute)},
		"shutdown.timeout=0s":    {Grace: config.Duration(time.Second)},
		"shutdown.timeout=5m30s": {Timeout: config.Duration(330 * time.Second)},
	} {
		if setting != "" {
			setting = "--set broker.config." + setting
		}
		limit := (&config.Config{Shutdown: shutdown}).StopWithin(1 << 20)
		period := time.Duration(render(setting)[brokers].Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
		if period != limit+10*time.Second {
			t.Errorf("%q: the grace period is %v, and the broker's limit %v", setting, period, limit)
		}
	}
}

func TestLoadBalancersCanUseOneProtocol(t *testing.T) {
	binary(t)
	for protocol, want := range map[string]string{"both": "[{UDP} {TCP}]", "null": "[{UDP} {TCP}]", "UDP": "[{UDP}]", "TCP": "[{TCP}]"} {
		objects := render("--set external.domain=margay.test,external.protocol=" + protocol)
		broker, plane := objects["Service/m-broker-0"].Spec.Ports, objects["Service/m-controlplane-0"].Spec.Ports
		overTLS := strings.Contains(fmt.Sprint(objects[gateways].Spec.Template.Spec.Containers[0].Args), "margay+tls://")
		if fmt.Sprint(broker) != want || fmt.Sprint(plane) != "[{TCP}]" || overTLS != (protocol == "TCP") {
			t.Errorf("%s: broker %v, control plane %v, gateway over TLS: %t", protocol, broker, plane, overTLS)
		}
	}
}

func TestChartPassesTheStoresKeyFromASecret(t *testing.T) {
	binary(t)
	for mode, set := range map[string]string{"separate": brokers, "joined": "StatefulSet/m-node"} {
		got := map[string]string{}
		for _, e := range render("--set broker.tierSecret=s3,mode=" + mode)[set].Spec.Template.Spec.Containers[0].Env {
			got[e.Name] = fmt.Sprint(e.ValueFrom.SecretKeyRef)
		}
		if got["MARGAY_TIER_ACCESS_KEY_ID"] != "{s3 access_key_id}" || got["MARGAY_TIER_SECRET_ACCESS_KEY"] != "{s3 secret_access_key}" {
			t.Errorf("%s: the environment is %v", mode, got)
		}
	}
}

func TestChartAddsAnAccountVariablesAndVolumes(t *testing.T) {
	binary(t)
	const flags = "--set broker.serviceAccountName=history,broker.env[0].name=MARGAY_TIER_CA,broker.env[0].value=/s3/ca.crt " +
		"--set broker.volumes[0].name=s3,broker.volumes[0].secret.secretName=s3-ca " +
		"--set broker.volumeMounts[0].name=s3,broker.volumeMounts[0].mountPath=/s3,mode="
	for mode, set := range map[string]string{"separate": brokers, "joined": "StatefulSet/m-node"} {
		spec := render(flags + mode)[set].Spec.Template.Spec
		env, mounts := spec.Containers[0].Env, spec.Containers[0].VolumeMounts
		if env[len(env)-1].Value != "/s3/ca.crt" || mounts[len(mounts)-1].MountPath != "/s3" || spec.Volumes[len(spec.Volumes)-1].Name != "s3" {
			t.Errorf("%s: the pod is %+v", mode, spec)
		}
		if n := strings.Count(must(helm("template m", flags+mode)), "\n      serviceAccountName: \"history\"\n"); n != 1 {
			t.Errorf("%s: %d workloads have the account", mode, n)
		}
	}
}

func TestChartAddsTheKafkaPort(t *testing.T) {
	binary(t)
	if strings.Contains(must(helm("template m", "")), "9092") {
		t.Error("the listener is on by default")
	}
	const flags = "--set kafka.enabled=true,external.domain=margay.test,external.protocol="
	objects := render(flags + "TCP")
	headless, balancer := objects["Service/m-broker"].Spec.Ports, objects["Service/m-broker-0"].Spec.Ports
	args := fmt.Sprint(objects[brokers].Spec.Template.Spec.Containers[0].Args)
	if fmt.Sprint(headless, balancer) != "[{UDP} {TCP} {TCP}] [{TCP} {TCP}]" || !strings.Contains(args, "kafka.listen=0.0.0.0:9092") {
		t.Errorf("service %v, load balancer %v, arguments %s", headless, balancer, args)
	}
	if _, err := helm("template m", flags+"UDP"); !strings.Contains(fmt.Sprint(err), "needs TCP") {
		t.Errorf("with UDP only: %v", err)
	}
}

func TestChartCluster(t *testing.T) {
	isolated(t, func(l *lab) {
		password := rand.Text()
		must(output(exec.Command(binary(t), "cert", "--dir", l.dir+"/margay-ca")))
		write(l.dir+"/margay-postgres/url", "postgres://margay:"+password+"@db/margay?sslmode=disable", 0o600)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(read(l.dir + "/margay-ca/ca.crt")))

		// Kubernetes has no start order, so use the worst one.
		r := &release{lab: l, objects: render("--set monitoring.keySecret=metrics,gateway.shutdownDelay=1s"), pods: map[string]pod{}}
		for _, workload := range []string{gateways, brokers, controlPlanes} {
			for i := range r.objects[workload].Spec.Replicas {
				r.start(workload, i)
			}
		}
		db := l.postgresContainer(l.newHost())
		db.env = append(db.env, "POSTGRES_USER=margay", "POSTGRES_PASSWORD="+password)
		l.resolve("db", db.ip)
		db.start()
		for _, p := range r.pods {
			p.awaitReady()
		}
		cli := func(args string) string { return r.pods["m-controlplane-0"].margay(args) }
		cli("stream create orders --shards 3")
		cli("pub orders first")
		key, metricsKey := cli("key create app --grant subscribe:*"), cli("key create prometheus --grant metrics")
		readRecord := func(value string) {
			l.awaitRecord(r.pods["m-gateway-0"].url("https", "http", ""), key, &tls.Config{RootCAs: roots, ServerName: "m-gateway.prod.svc"}, value)
		}
		readRecord("first")
		l.resolve("m-gateway.prod.svc.cluster.local", r.pods["m-gateway-0"].ip)
		app := cli("key create sdk --grant subscribe:* --context-out -")
		l.readThroughNamedGateway(must(control.LoadContext(write(l.dir+"/app.yaml", app, 0o600))), "first")
		scrape := r.objects["PodMonitor/m-monitoring"].Spec.PodMetricsEndpoints[0]
		for name, p := range r.pods {
			l.await("the metrics of "+name, func() error {
				_, err := get(p.url(scrape.Scheme, scrape.Port, "/metrics"), metricsKey, &tls.Config{RootCAs: roots, ServerName: scrape.TLSConfig.ServerName})
				return err
			})
		}

		// An upgrade adds a broker, and gives the other pods new addresses, names and certificates.
		r.objects = render("-f testdata/values.yaml")
		replace := func(workload string) {
			for i := r.objects[workload].Spec.Replicas - 1; i >= 0; i-- {
				name := fmt.Sprint(r.objects[workload].Metadata.Name, "-", i)
				if old, ok := r.pods[name]; ok {
					old.stop(syscall.SIGTERM)
				}
				p := r.start(workload, i)
				if r.objects["Service/"+name].Spec.Selector["statefulset.kubernetes.io/pod-name"] == name {
					l.resolve(name+".margay.test", p.ip)
				}
				p.awaitReady()
			}
		}
		replace(brokers)
		replace(controlPlanes)
		cli("status")
		if nodes := cli("node list -o json"); strings.Count(nodes, ".margay.test:7420") != 4 {
			t.Errorf("want four brokers with external addresses:\n%s", nodes)
		}
		cli("pub orders second")
		readRecord("second") // through a client that was connected before the upgrade
		replace(gateways)
		l.awaitRecord(r.pods["m-gateway-0"].url("http", "http", ""), key, nil, "first")
	})
}
