// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"strings"
	"testing"
)

func TestStatusNamesTheFirstTopicsThatKeepRecords(t *testing.T) {
	kept := map[string]int64{}
	if got := keptRecords(kept); got != nil {
		t.Errorf("got %v, want no check", got)
	}
	for i := range maxTopicsNamed + 2 {
		kept[fmt.Sprintf("t%02d", i)] = int64(i + 1)
	}
	got := keptRecords(kept)[0]
	for _, want := range []string{"t00 has kept 1 records, t01 has kept 2", "t09 has kept 10 records, and so on for 2 more topics"} {
		if !got.Advisory || !strings.Contains(got.Reason, want) {
			t.Errorf("got %v, want advice with %q", got, want)
		}
	}
}
