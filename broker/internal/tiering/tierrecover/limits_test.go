// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"strings"
	"testing"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestEitherLimitCanBeExceeded(t *testing.T) {
	rows := []batch.TierRow{{SegmentBytes: 10}, {SegmentBytes: 10}}
	for l, want := range map[limits]bool{{}: false, {time.Hour, 20}: false, {time.Second, 0}: true, {0, 10}: true} {
		if got := l.exceededBy(rows, time.Unix(60, 0)); got != want {
			t.Errorf("%+v: got %t", l, got)
		}
	}
}

func TestHigherLimitsOfEarlierOwnersAreRemembered(t *testing.T) {
	for _, c := range []struct {
		had, has limits
		writers  []string
		want     string
	}{
		{limits{}, limits{time.Hour, 9}, nil, "--max-age 0s --max-bytes 0`"},
		{limits{2 * time.Hour, 5}, limits{time.Hour, 9}, []string{"restored", "restored", "again"}, "--max-age 2h`"},
		{limits{time.Hour, 9}, limits{0, 9}, []string{"restored"}, ""},
		{limits{}, limits{time.Hour, 9}, []string{"first"}, ""},
	} {
		d := &description{Owner: tier.Owner{Cluster: "first"}, Log: control.Log{MaxAge: c.had.MaxAge, MaxBytes: c.had.MaxBytes}}
		log := control.Log{MaxAge: c.has.MaxAge, MaxBytes: c.has.MaxBytes}
		for _, cluster := range c.writers {
			owner := tier.Owner{Cluster: cluster}
			d = &description{Owner: owner, Log: log, Former: d.formerLimits(owner)}
		}
		got := strings.Join(d.lowerLimits(&log), "")
		if !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
