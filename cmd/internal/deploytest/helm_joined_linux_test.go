// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	joinedMode = "--set mode=joined"
	nodes      = "StatefulSet/m-node"
)

func TestJoinedChartNeedsNothingElse(t *testing.T) {
	binary(t)
	must(helm("lint --strict", joinedMode))
	got := slices.Sorted(maps.Keys(render(joinedMode)))
	want := []string{"ConfigMap/m-node", "PodDisruptionBudget/m-node", "Secret/m-join", "Service/m-gateway", "Service/m-node", nodes}
	if !slices.Equal(got, want) {
		t.Errorf("the objects are %v, want %v", got, want)
	}
	if text := must(helm("template m", joinedMode+",joinSecret=mine")); strings.Contains(text, "m-join") || !strings.Contains(text, `"mine"`) {
		t.Error("the chart does not use the given secret alone")
	}
}

func TestScalingChangesNoJoinedPod(t *testing.T) {
	binary(t)
	// Each rendering also has another secret.
	template := func(flags string) string {
		return regexp.MustCompile(`(?s)\n  template:.*volumeClaimTemplates`).FindString(must(helm("template m", joinedMode+flags)))
	}
	if template("") != template(",broker.replicas=4") || template("") == template(",broker.config.log.level=debug") {
		t.Error("the pods must change with the configuration, and not with their number")
	}
	config := render(joinedMode + ",broker.replicas=4,broker.config.tls.names={a.test},broker.config.cluster.max_moves=2")["ConfigMap/m-node"].Data["node.yaml"]
	for _, want := range []string{"m-node-3.m-node.prod.svc.cluster.local", "a.test", "m-gateway.prod.svc", "max_moves: 2"} {
		if !strings.Contains(config, want) {
			t.Errorf("the configuration lacks %q:\n%s", want, config)
		}
	}
}

func TestJoinedNodesGetLoadBalancers(t *testing.T) {
	binary(t)
	objects := render(joinedMode + ",kafka.enabled=true,external.domain=margay.test")
	ports, config := objects["Service/m-node-2"].Spec.Ports, objects["ConfigMap/m-node"].Data["node.yaml"]
	args := objects[nodes].Spec.Template.Spec.Containers[0].Args
	if len(ports) != 5 || !strings.Contains(config, "m-node-2.margay.test") || !slices.Contains(args, "--advertise=$(POD_NAME).margay.test") {
		t.Errorf("ports %v, arguments %v, configuration:\n%s", ports, args, config)
	}
}

func TestChartRefusesValuesThatItsModeWouldIgnore(t *testing.T) {
	binary(t)
	for setting, want := range map[string]string{
		"mode=join":                                     "mode",
		"joinSecret=mine":                               "joinSecret applies only",
		"mode=joined,caSecret=mine":                     "caSecret applies only",
		"mode=joined,postgresSecret=mine":               "postgresSecret applies only",
		"mode=joined,controlplane.replicas=3":           "controlplane applies only",
		"mode=joined,gateway.plainHTTP=true":            "gateway applies only",
		"mode=joined,gateway.args={--origins=*}":        "gateway applies only",
		"mode=joined,external.protocol=TCP":             "must be both",
		"mode=joined,broker.config.cluster.peers={a,b}": "broker.replicas",
	} {
		_, err := helm("template m", "--set "+setting)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(message, want) {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
