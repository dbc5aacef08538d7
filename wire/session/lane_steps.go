// SPDX-License-Identifier: Apache-2.0

package session

import "margay.dev/wire/wait"

// AppendBodyInSteps is like [Lane.AppendBody], and calls progress whenever a part of a large body has
// arrived.
func (l *Lane) AppendBodyInSteps(dst []byte, progress func()) ([]byte, error) {
	const step = 4 * wait.Step
	for l.in.rest > step {
		if len(dst) == cap(dst) {
			dst = grow(dst, int(l.in.rest))
		}
		have := len(dst)
		dst = dst[:min(have+step, cap(dst))]
		if err := l.ReadBody(dst[have:]); err != nil {
			return nil, err
		}
		progress()
	}
	return l.AppendBody(dst)
}
