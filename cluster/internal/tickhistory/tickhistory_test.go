// SPDX-License-Identifier: Apache-2.0

package tickhistory

import (
	"slices"
	"testing"
	"time"
)

func TestCheckerFindsEachKind(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(1_800_000_003+int64(seconds), 0) }
	tick := func(due, appended int) Record {
		return Record{Schedule: "s", Tick: at(due), Appended: at(appended), Seen: at(appended)}
	}
	witness := func(appended int) Record { return Record{Appended: at(appended)} }
	for name, c := range map[string]struct {
		records []Record
		want    []Kind
	}{
		"on time":              {[]Record{witness(9), tick(10, 10), witness(19), tick(20, 21)}, nil},
		"one after an outage":  {[]Record{tick(10, 10), tick(40, 45), witness(45)}, nil},
		"none during a pause":  {[]Record{tick(50, 50), witness(75), tick(90, 90)}, nil},
		"skipped":              {[]Record{tick(10, 10), witness(25), witness(26), tick(30, 30)}, []Kind{Missing}},
		"none after a pause":   {[]Record{tick(50, 50), witness(90)}, []Kind{Missing}},
		"twice":                {[]Record{tick(10, 10), tick(10, 12)}, []Kind{Repeated}},
		"each after an outage": {[]Record{tick(10, 25), tick(20, 25)}, []Kind{Repeated}},
		"before its time":      {[]Record{tick(10, 9)}, []Kind{Early}},
		"by a wrong clock":     {[]Record{{Schedule: "s", Tick: at(10), Appended: at(10), Seen: at(5)}}, []Kind{Early}},
		"at another time":      {[]Record{tick(15, 15)}, []Kind{Early}},
	} {
		var s Shard
		s.Running("s", 10*time.Second, at(10))
		s.Paused("s", at(50))
		s.Running("s", 10*time.Second, at(90))
		for _, r := range c.records {
			s.Add(r)
		}
		found := s.Check()
		if !slices.EqualFunc(found, c.want, func(v Violation, k Kind) bool { return v.Kind == k }) {
			t.Errorf("%s: got %v, want %v", name, found, c.want)
		}
	}
}
