// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/wire/control/brokerapi"
)

func TestBrokersMustNameOneStore(t *testing.T) {
	with := func(url string) report {
		return report{Report: brokerapi.Report{Tier: &brokerapi.TierReport{Store: url}}}
	}
	for want, second := range map[string]report{
		"<nil>": with("s3://a"), "is s3://a on b1, and s3://b on b2": with("s3://b"), "not set on b2:": {},
	} {
		if err := checkSameStore("claim", []string{"b1", "b2"}, fleet{"b1": with("s3://a"), "b2": second}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
