// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"margay.dev/internal/brokerapi"
)

const (
	alertsFile    = repository + "deploy/monitoring/alerts.yaml"
	dashboardFile = repository + "deploy/monitoring/dashboard.json"

	// noAlerts excludes the alerts that depend on the machine's speed and disk.
	noAlerts = `absent(ALERTS{alertname!~"MargayDiskFilling|MargayPublishesSlow"})`
)

type rule struct {
	Alert, Expr string
	Annotations map[string]string
}

func rules() (all []rule) {
	var file struct{ Groups []struct{ Rules []rule } }
	check(yaml.Unmarshal([]byte(read(alertsFile)), &file))
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

func TestAlertsLinkToTheRunbook(t *testing.T) {
	const page = "docs/guide/runbook.md"
	links := map[string]bool{}
	for _, heading := range regexp.MustCompile(`(?m)^#+ ([\w -]+)$`).FindAllStringSubmatch(read(repository+page), -1) {
		links[page+"#"+strings.ReplaceAll(strings.ToLower(heading[1]), " ", "-")] = true
	}
	if len(rules()) == 0 {
		t.Fatal("no rules")
	}
	for _, r := range rules() {
		if link := r.Annotations["runbook_url"]; !links[link] {
			t.Errorf("%s links to %q, which does not exist", r.Alert, link)
		}
	}
}

func TestEachConditionHasAnAlertAndARemedy(t *testing.T) {
	for _, name := range brokerapi.ConditionNames() {
		if !strings.Contains(read(alertsFile), `margay_log_condition{condition="`+name+`"}`) {
			t.Errorf("no alert selects %s", name)
		}
		if !strings.Contains(read(repository+"docs/guide/runbook.md"), "`"+name+"`") {
			t.Errorf("the runbook omits %s", name)
		}
	}
}

func TestAlertsPassTheirRuleTests(t *testing.T) {
	binary(t)
	t.Parallel()
	const tests = repository + "deploy/monitoring/alerts_test.yaml"
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", tests).CombinedOutput(); err != nil {
		t.Errorf("promtool, which deploy/install-tools.sh installs: %v\n%s", err, out)
	}
}

// hasten shortens the intervals and alert delays in a Prometheus file.
func hasten(text string) string {
	return regexp.MustCompile(`(_interval| for): \w+`).ReplaceAllString(text, "$1: 1s")
}

// prometheusContainer stands in for the Prometheus image. The installed binary must be static, as
// the project's own and conda-forge's are.
func (l *lab) prometheusContainer(h *host) *container {
	c := l.emptyContainer("prometheus", h)
	c.mount(must(exec.LookPath("prometheus")), c.bin+"/prometheus", true)
	c.entrypoint, c.user = []string{"prometheus"}, parseUser("65534:65534")
	return c
}

type prometheus struct {
	*lab
	ip string
}

// hasData returns an error unless a query yields a number.
func (p prometheus) hasData(query string) error {
	body, err := p.get("http://"+p.ip+":9090/api/v1/query?query="+url.QueryEscape(query), "", nil)
	if err != nil {
		return err
	}
	var response struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	check(json.Unmarshal([]byte(body), &response))
	for _, sample := range response.Data.Result {
		if v := sample.Value[1]; v != "NaN" && v != "+Inf" {
			return nil
		}
	}
	return fmt.Errorf("no data for %s", query)
}

func (p prometheus) awaitData(query string) {
	p.Helper()
	p.await("Prometheus", func() error { return p.hasData(query) })
}

func (p prometheus) awaitAlerts(names ...string) {
	p.Helper()
	for _, name := range names {
		p.awaitData(`ALERTS{alertstate="firing", alertname="Margay` + name + `"}`)
	}
}

// checkDashboard generates traffic until every query of every panel has data.
func (p prometheus) checkDashboard(traffic func()) {
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr string }
		}
	}
	check(json.Unmarshal([]byte(read(dashboardFile)), &dashboard))
	variables := strings.NewReplacer("$job", "margay", "$__rate_interval", "1m")
	p.await("the dashboard", func() error {
		traffic()
		errs := []error{p.hasData(`margay_build_info{job="margay"}`)} // the source of $job
		for _, panel := range dashboard.Panels {
			if len(panel.Targets) == 0 && panel.Type != "row" {
				p.Fatalf("panel %q has no query", panel.Title)
			}
			for _, target := range panel.Targets {
				errs = append(errs, p.hasData(variables.Replace(target.Expr)))
			}
		}
		return errors.Join(errs...)
	})
}

// checkRuleSelectors finds rules that could never fire because of a wrong metric name or label.
func (p prometheus) checkRuleSelectors() {
	for _, r := range rules() {
		for _, selector := range regexp.MustCompile(`margay_\w+(\{.*?\})?`).FindAllString(r.Expr, -1) {
			// A healthy cluster has no series with these labels. TestEachConditionHasAnAlertAndARemedy checks the first.
			if name, _, _ := strings.Cut(selector, "{"); name == "margay_log_condition" || name == "margay_quota_used_ratio" {
				selector = name
			}
			// Those of Kafka groups appear with the first group. The tests of the listener check them.
			// Likewise for standbys, and the tests of the node.
			if !strings.HasPrefix(selector, "margay_kafka_group") && !strings.Contains(selector, "_standby_") {
				p.awaitData(selector)
			}
		}
	}
}
