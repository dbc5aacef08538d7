// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"reflect"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestGroupConfigCarriesEveryDeclaredSetting(t *testing.T) {
	want := client.GroupConfig{
		AckWait: time.Minute, MaxAttempts: 3, Backoff: []time.Duration{time.Second}, OrderByKey: true, FairKeys: true,
		DeadLetterExpired: true, PriorityAge: time.Hour, MaxDeadLetters: 7, Filter: client.MatchKeys("a/#"),
		DeleteAfter: 2 * time.Hour, Throttle: &client.Throttle{MaxRunning: 4},
	}
	document, blank := want.Document(), new(client.GroupConfig).Document()
	for _, s := range control.GroupSettingList() {
		if s.Text(&document) == s.Text(&blank) {
			t.Errorf("%s is missing in GroupConfig.Document, or in this test", s.Name)
		}
	}
	for _, want := range []client.GroupConfig{want, {}, {MaxAttempts: client.Unlimited, DeleteAfter: client.Permanent}} {
		if got := client.GroupConfigOf(want.Document()); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
