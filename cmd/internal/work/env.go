// SPDX-License-Identifier: Apache-2.0

package work

import (
	"maps"
	"slices"
	"strings"

	"margay.dev/client"
	"margay.dev/cmd/internal/output"
)

// Variable returns NAME=VALUE for an environment. If the value is not UTF-8 or contains a zero
// byte, it is encoded as base64 and NAME_ENCODING is added.
func Variable(name string, value []byte) []string {
	text, encoding := output.Encode(value)
	if encoding == output.EncodingText && strings.IndexByte(text, 0) >= 0 {
		text, encoding = output.Base64(value), output.EncodingBase64
	}
	if encoding == output.EncodingText {
		return []string{name + "=" + text}
	}
	return []string{name + "=" + text, name + "_ENCODING=" + encoding}
}

// HeaderName returns the name of the variable for a header. It is upper case, with _ for every
// character other than an ASCII letter or digit.
func HeaderName(header string) string {
	return "MARGAY_HEADER_" + strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z':
			return r - 'a' + 'A'
		case r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		}
		return '_'
	}, header)
}

// HeaderVariables returns the variables for a message's headers. If several have the same [HeaderName], the last
// counts. A header has no variable if that would state the encoding of another.
func HeaderVariables(headers []client.Header) (env []string) {
	values := map[string][]byte{}
	for _, h := range headers {
		values[HeaderName(h.Key)] = h.Value
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		other, isEncoding := strings.CutSuffix(name, "_ENCODING")
		if _, exists := values[other]; !isEncoding || !exists {
			env = append(env, Variable(name, values[name])...)
		}
	}
	return env
}

// Without removes the variables of an earlier message from an environment. A worker may have been
// started by another worker.
func Without(env []string) []string {
	var out []string
	for _, kv := range env {
		name, _, _ := strings.Cut(kv, "=")
		if !messageVariables[name] && !strings.HasPrefix(name, "MARGAY_HEADER_") {
			out = append(out, kv)
		}
	}
	return out
}

// messageVariables lists the variables of a message, apart from its headers.
var messageVariables = map[string]bool{
	"MARGAY_QUEUE": true, "MARGAY_GROUP": true, "MARGAY_ID": true, "MARGAY_SHARD": true, "MARGAY_OFFSET": true, "MARGAY_ATTEMPT": true,
	"MARGAY_DEDUP_ID": true, "MARGAY_KEY": true, "MARGAY_KEY_ENCODING": true, "MARGAY_APPEND_TIME": true, "MARGAY_HEADERS": true,
}
