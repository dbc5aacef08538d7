// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"testing"
	"time"
)

// lagSamples holds the series of two brokers. They are served as one target, so that the rule sees
// all of them or none. A series with empty names is the sum of the cursors without their own.
const lagSamples = `margay_cursor_lag_records{broker="b1",log="t/n/orders",cursor="behind"} 60000
margay_cursor_lag_records{broker="b2",log="t/n/orders",cursor="behind"} 60000
margay_cursor_lag_records{broker="b1",log="t/n/orders",cursor="at-limit"} 100000
margay_cursor_lag_records{broker="b1",log="t/n/clicks",cursor="at-limit"} 5
margay_cursor_lag_records{broker="b1",log="",cursor=""} 200000
`

// kafkaLagSamples holds the series of two control planes, which both report every group.
const kafkaLagSamples = `margay_kafka_group_lag_records{plane="c1",log="t/n/orders",group="behind"} 3000
margay_kafka_group_uncommitted_records{plane="c1",log="t/n/orders",group="behind"} 117000
margay_kafka_group_lag_records{plane="c1",log="t/n/orders",group="at-limit"} 100000
margay_kafka_group_uncommitted_records{plane="c1",log="t/n/orders",group="at-limit"} 0
margay_kafka_group_lag_records{plane="c2",log="t/n/orders",group="at-limit"} 100000
margay_kafka_group_uncommitted_records{plane="c2",log="t/n/orders",group="at-limit"} 0
margay_kafka_group_lag_records{plane="c1",log="",group=""} 200000
margay_kafka_group_uncommitted_records{plane="c1",log="",group=""} 0
`

const lagConfig = `global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [alerts.yaml]
scrape_configs: [{job_name: margay, static_configs: [{targets: [%[1]q]}]}]
alerting: {alertmanagers: [{static_configs: [{targets: [%[1]q]}]}]}
`

func TestLagAlertFiresOnlyForALaggingSubscription(t *testing.T) {
	binary(t)
	t.Parallel()
	expectOneAlert(t, lagSamples, "MargaySubscriptionLagging", "Subscription behind of t/n/orders is 120k records behind")
}

func TestKafkaLagAlertCountsShardsWithoutACommit(t *testing.T) {
	binary(t)
	t.Parallel()
	expectOneAlert(t, kafkaLagSamples, "MargayKafkaGroupLagging", "Kafka group behind of t/n/orders is up to 120k records behind")
}

// standbySamples holds the series of two control planes, of which c2 has an outdated catalog.
const standbySamples = `margay_controlplane_standby_lag_seconds{plane="c1",standby="behind"} 120
margay_controlplane_standby_lag_seconds{plane="c1",standby="current"} 0.2
margay_controlplane_standby_lag_seconds{plane="c2",standby="current"} 900
`

func TestStandbyAlertTrustsTheLatestReport(t *testing.T) {
	binary(t)
	t.Parallel()
	expectOneAlert(t, standbySamples, "MargayStandbyBehind", "Standby behind is silent or lagging, and up to 2m 0s behind")
}

// expectOneAlert runs Prometheus on the samples until the named alert fires, with only this summary.
func expectOneAlert(t *testing.T, samples, name, summary string) {
	t.Helper()
	expectAlerts(t, hasten(read(alertsFile)), samples, name, summary)
}

// expectAlerts is like expectOneAlert for any rules, and several summaries in sorted order.
func expectAlerts(t *testing.T, rules, samples, name string, want ...string) {
	t.Helper()
	firing := make(chan []string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, samples) })
	// This stands in for Alertmanager. The alerts of one evaluation arrive in one request.
	mux.HandleFunc("POST /api/v2/alerts", func(_ http.ResponseWriter, r *http.Request) {
		var alerts []struct{ Labels, Annotations map[string]string }
		_ = json.NewDecoder(r.Body).Decode(&alerts) // an interrupted request has none
		var summaries []string
		for _, a := range alerts {
			if a.Labels["alertname"] == name {
				summaries = append(summaries, a.Annotations["summary"])
			}
		}
		if slices.Sort(summaries); len(summaries) > 0 {
			select {
			case firing <- slices.Compact(summaries):
			default:
			}
		}
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	dir := t.TempDir()
	write(dir+"/alerts.yaml", rules, 0o600)
	config := write(dir+"/prometheus.yaml", fmt.Sprintf(lagConfig, server.Listener.Addr().String()), 0o600)
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		// Alerts are dropped until Prometheus has discovered their receiver, so it must repeat them.
		_, err := output(exec.CommandContext(ctx, "prometheus", "--config.file="+config, "--storage.tsdb.path="+dir+"/data",
			"--web.listen-address=127.0.0.1:0", "--rules.alert.resend-delay=1s"))
		ended <- err
	}()
	select {
	case got := <-firing:
		if !slices.Equal(got, want) {
			t.Errorf("the alerts are %q, want %q", got, want)
		}
		stop()
		<-ended
	case err := <-ended:
		t.Fatalf("Prometheus ended before the alert fired: %v", err)
	}
}
