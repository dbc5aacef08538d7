// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A flexible request can hold a name that is too long for the response, which repeats it.
func TestResponseThatCannotBeEncodedClosesTheConnection(t *testing.T) {
	withPipeline(t, func(p *pipeline) {
		const version, nameSize = 9, math.MaxInt16 + 1
		// kmsg refuses to encode this request too.
		frame := []byte{0, byte(kmsg.Metadata), 0, version, 0, 0, 0, 1, 0xff, 0xff, 0}
		frame = binary.AppendUvarint(append(frame, 2), nameSize+1) // one topic
		frame = append(frame, make([]byte, nameSize+5)...)         // its name and tags, three flags, and tags
		if _, err := p.client.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)); err != nil {
			p.t.Fatal(err)
		}
		time.Sleep(2 * closeGrace)
		if _, err := p.client.Write([]byte{0}); !errors.Is(err, io.ErrClosedPipe) {
			p.t.Errorf("the connection stays open: %v", err)
		}
	})
}
