// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestBrokersMustNameOneStore(t *testing.T) {
	with := func(url string) report {
		return report{Tier: &brokerapi.TierReport{Store: url}}
	}
	for want, second := range map[string]report{
		"<nil>": with("s3://a"), "is s3://a on b1, and s3://b on b2": with("s3://b"), "not set on b2:": {},
	} {
		if err := checkSameStore("claim", []string{"b1", "b2"}, fleet{"b1": with("s3://a"), "b2": second}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestStatusNamesBrokersWithDifferentStores(t *testing.T) {
	with := func(url string) report {
		return report{Status: &control.Status{Tier: &control.StatusTier{Store: url}}}
	}
	live := fleet{"b1": with("s3://a"), "b2": with("s3://a"), "b3": {}}
	if checks := storeCheck(live); len(checks) > 0 {
		t.Errorf("with one store: %+v", checks)
	}
	live["b3"] = with("s3://b")
	if checks := storeCheck(live); len(checks) != 1 || checks[0].OK || !strings.Contains(checks[0].Reason, "s3://a on b1, b2 and s3://b on b3") {
		t.Errorf("with two stores: %+v", checks)
	}
}
