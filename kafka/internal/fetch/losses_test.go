// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"testing"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/user"
)

func TestLossIsReportedTwiceAndNotAgainAfterAnExit(t *testing.T) {
	shared, lost := &Service{}, loss{end: 7}
	expect := func(fr *Fetcher, want ...int16) {
		t.Helper()
		for i, code := range want {
			if got := fr.lossNotice(lost); got != code {
				t.Errorf("fetch %d from %s gets code %d, want %d", i+1, fr.user.Host, got, code)
			}
		}
	}
	from := func(host string) *Fetcher { return shared.NewFetcher(&user.User{Host: host}, nil) }
	expect(from("a"), errcode.CorruptMessage, errcode.UnknownServerError, errcode.None)

	exiting := from("a")
	expect(exiting, errcode.CorruptMessage)
	exiting.Close()
	expect(from("b"), errcode.CorruptMessage)
	expect(from("a"), errcode.None)
	expect(from("a"), errcode.CorruptMessage)
}
