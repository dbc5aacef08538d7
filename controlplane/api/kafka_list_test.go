// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestPagesOfKafkaGroupsReadLittleMoreThanTheyReturn(t *testing.T) {
	read := 0
	listing := kafkaListing{complete: true, read: func(names []string) (some []control.KafkaGroup, _ error) {
		for _, name := range names {
			read++
			some = append(some, control.KafkaGroup{Name: name, Offsets: make([]control.KafkaOffset, 12)})
		}
		return some, nil
	}}
	for i := range 8000 {
		listing.names = append(listing.names, fmt.Sprintf("%04d", i))
	}
	var got []string
	for in, more := (PageInput{Limit: 1000}), true; more; more = in.Cursor != "" {
		page, err := listing.page(in)
		if err != nil || page.Incomplete || page.Total != len(listing.names) {
			t.Fatalf("page at %q: incomplete %t, total %d, %v", in.Cursor, page.Incomplete, page.Total, err)
		}
		for _, g := range page.Items {
			got = append(got, g.Name)
		}
		in.Cursor = page.Next
	}
	if !slices.Equal(got, listing.names) || read > len(got)*5/4 {
		t.Errorf("%d groups were read to return %d of %d", read, len(got), len(listing.names))
	}
}

func TestPagesListEachKafkaGroupOnceWhileOthersAreDeleted(t *testing.T) {
	want := []string{"0", "1", "a", "a\x00", "a/b/c", strings.Repeat("é", 127), "ü"}
	for _, rows := range []int{0, pageRows} { // with many rows, a page ends early
		listing := kafkaListing{names: slices.Clone(want), read: func(names []string) (some []control.KafkaGroup, _ error) {
			for _, name := range names {
				some = append(some, control.KafkaGroup{Name: name, Offsets: make([]control.KafkaOffset, rows)})
			}
			return some, nil
		}}
		var got []string
		for in, more := (PageInput{Limit: 2}), true; more; more = in.Cursor != "" {
			page, err := listing.page(in)
			if err != nil {
				t.Fatal(err)
			}
			for _, g := range page.Items {
				got = append(got, g.Name)
			}
			in.Cursor = page.Next
			listing.names = slices.DeleteFunc(listing.names, func(name string) bool { return name == got[len(got)-1] })
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %d rows in each group: got %q, want %q", rows, got, want)
		}
	}
}
