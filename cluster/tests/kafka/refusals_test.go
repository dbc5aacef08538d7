// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// rawRequest returns a frame without a client id.
func rawRequest(key kmsg.Key, version int16, body []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(10+len(body)))
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, uint16(key)), uint16(version))
	return append(append(b, 0, 0, 0, 1, 0xff, 0xff), body...)
}

func TestBadRequestsCloseOnlyTheirConnection(t *testing.T) {
	simulate(t, testBadRequestsCloseOnlyTheirConnection)
}

func testBadRequestsCloseOnlyTheirConnection(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	bystander := s.dial()
	huge := binary.BigEndian.AppendUint32(nil, math.MaxInt32)
	for name, frame := range map[string][]byte{
		"oversized frame":     huge,
		"negative size":       {0xff, 0xff, 0xff, 0xff},
		"HTTP":                []byte("GET / HTTP/1.1\r\n\r\n"),
		"oversized Metadata":  {0, 0x20, 0, 0, 0, 3, 0, 1, 0, 0, 0, 1},
		"false topic count":   rawRequest(kmsg.Metadata, 1, huge),
		"false produce count": rawRequest(kmsg.Produce, 3, append([]byte{0xff, 0xff, 0, 1, 0, 0, 0, 0}, huge...)),
		"false tag count":     rawRequest(kmsg.Metadata, 9, []byte{0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f}),
		"unknown request":     rawRequest(kmsg.CreateDelegationToken, 1, nil),
		"unknown version":     rawRequest(kmsg.Fetch, 13, nil),
	} {
		c := s.dial()
		_, err := c.Write(frame)
		must(t, err)
		t.Log(name)
		c.expectClosed()
	}
	for range 8 { // frames that are announced but never sent reserve next to nothing
		_, err := s.dial().Write([]byte{6, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 1})
		must(t, err)
	}
	var bomb bytes.Buffer
	w, _ := gzip.NewWriterLevel(&bomb, gzip.BestSpeed)
	_, err := w.Write(make([]byte, 32<<20))
	must(t, errors.Join(err, w.Close()))
	expectCode(t, "bomb", bystander.produce("t", encodeBatch(noProducer, 1, 1, bomb.Bytes())).ErrorCode, kerr.MessageTooLarge)
	expectOffset(t, "afterwards", bystander.produce("t", batchOf(noProducer, string(make([]byte, 2<<20)))), 0)
}

func TestUnsupportedFeaturesFailAtOnce(t *testing.T) {
	simulate(t, testUnsupportedFeaturesFailAtOnce)
}

func testUnsupportedFeaturesFailAtOnce(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	old := c.call(2, produceRequest("t", []byte("old format"))).(*kmsg.ProduceResponse)
	expectCode(t, "Produce version 2", old.Topics[0].Partitions[0].ErrorCode, kerr.UnsupportedVersion)
	c.send(4, &kmsg.ApiVersionsRequest{})
	versions := c.receive(&kmsg.ApiVersionsRequest{Version: 0}).(*kmsg.ApiVersionsResponse)
	if expectCode(t, "ApiVersions 4", versions.ErrorCode, kerr.UnsupportedVersion); len(versions.ApiKeys) == 0 {
		t.Error("the response lists no versions")
	}
}

func TestSilentConnectionIsClosed(t *testing.T) { simulate(t, testSilentConnectionIsClosed) }

func testSilentConnectionIsClosed(t *testing.T) {
	s := startNode(t, local.KafkaTLS, func(c *node.Config) { c.Limits.AuthTimeout = 100 * time.Millisecond })
	s.secure = false // not even a handshake
	s.dial().expectClosed()
}

// FuzzRequests sends arbitrary requests to a running node, which must survive them.
func FuzzRequests(f *testing.F) {
	s := startNode(f, local.KafkaDev, func(c *node.Config) { c.Logger = nil })
	s.createTopic("t", 2)
	_, err := s.control.Tenancy().SetQuota(within(f), "default", 0, control.Quota{Logs: 2, StoredBytes: 1 << 20})
	must(f, err)
	seeds := []kmsg.Request{produceRequest("t", batchOf(producerAt{id: 1}, "x")), fetchRequest("t", 0, 0), createRequest("u", 1, "retention.ms", "1")}
	for _, api := range s.dial().call(3, &kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		for _, r := range append(seeds, kmsg.RequestForKey(api.ApiKey)) {
			for version := api.MinVersion; r.Key() == api.ApiKey && version <= api.MaxVersion; version += max(api.MaxVersion-api.MinVersion, 1) {
				r.SetVersion(version)
				f.Add(kmsg.NewRequestFormatter().AppendRequest(nil, r, 1)[4:])
			}
		}
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		own := *s
		own.tb = t
		c := own.dial()
		_, _ = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(request))), request...)) // it may be refused early
		must(t, c.SetDeadline(time.Now().Add(50*time.Millisecond)))
		_, _ = c.frame() // some requests wait, and some have no response
		if brokers := own.dial().call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Brokers; len(brokers) != 1 {
			t.Errorf("%d brokers", len(brokers))
		}
	})
}
