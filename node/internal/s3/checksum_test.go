// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"net/http"
	"testing"

	"margay.dev/storage/tier"
)

func TestChecksumIsAnETagInTheFormOfAnMD5(t *testing.T) {
	for etag, want := range map[string]tier.MD5{
		`"ab000000000000000000000000000000"`:   {0xab},
		`"ab000000000000000000000000000000-2"`: {}, // of a multipart upload
		`"ab"`:                                 {},
	} {
		var s tier.Checksummer = open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", etag)
			sendObject(w, r)
		}), Config{})
		if sum, err := s.Checksum(t.Context(), "x"); err != nil || sum != want {
			t.Errorf("%s: got %x, %v", etag, sum, err)
		}
	}
}
