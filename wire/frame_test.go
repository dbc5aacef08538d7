// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestRoundTrip(t *testing.T) {
	for _, s := range samples() {
		body := s.frame.Append(nil)
		if len(body) != s.frame.Size() {
			t.Errorf("%s: Size says %d, Append wrote %d", s.name, s.frame.Size(), len(body))
		}
		got, h := newFrame(s.frame.Type()), headerOf(t, s)
		if err := ParseFrame(h, got, body); err != nil {
			t.Errorf("%s: %v", s.name, err)
		} else if !bytes.Equal(got.Append(nil), body) {
			t.Errorf("%s: parsed %+v, encoded %+v", s.name, got, s.frame)
		}
		// Parsing into a used frame overwrites all of its fields.
		if err := ParseFrame(h, s.frame, body); err != nil || !reflect.DeepEqual(s.frame.Append(nil), body) {
			t.Errorf("%s: parsed again %+v, %v", s.name, s.frame, err)
		}
		for cut := range body {
			if err := ParseFrame(h, got, body[:cut]); err == nil && cut <= len(body)-restOf(s.frame) {
				t.Errorf("%s: accepted with %d of %d bytes", s.name, cut, len(body))
			}
		}
	}
}

// restOf returns the size of a frame's trailing field, which may have any length except zero.
func restOf(f Frame) int {
	switch f := f.(type) {
	case *Call:
		return len(f.Publish.Batch)
	case *Publish:
		return len(f.Batch)
	case *Deliver:
		return len(f.Batch)
	case *DeliverSlice:
		return len(f.Slices)
	case *ListenerCall:
		return len(f.Body)
	case *ListenerReply:
		return len(f.Body)
	case *SetLast:
		return len(f.Batch)
	case *Import:
		return len(f.Batch) + 1 // it may be empty
	case *CopyData:
		return len(f.Data) + 1 // it may be empty
	case *Messages:
		return len(f.Batch)
	}
	return 0
}

// headerOf reads the header that AppendFrame writes.
func headerOf(t testing.TB, s sample) Header {
	t.Helper()
	h, err := ParseHeader([HeaderSize]byte(AppendFrame(nil, s.corr, s.frame)))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// Parsing a frame without flags clears the optional fields that an earlier parse set.
func TestFlagsFollowTheFields(t *testing.T) {
	used := map[Type]Frame{}
	for _, s := range samples() {
		f, ok := s.frame.(Flagged)
		if !ok {
			continue
		}
		used[f.Type()] = newFrame(f.Type())
		other := newFrame(f.Type()).(Flagged)
		unknown := 0x80 &^ f.Type().flags() // Publish has no free flag
		if err := other.ParseFlags(f.Flags()|unknown, f.Append(nil)); unknown != 0 && !errors.Is(err, ErrValue) {
			t.Errorf("%s: an unknown flag: %v", s.name, err)
		}
		if f.Flags() != 0 {
			sameLayout := f.Type() == TypePublish || f.Type() == TypeMessages || f.Type() == TypeConsume
			if err := other.Parse(f.Append(nil)); err == nil && !sameLayout {
				t.Errorf("%s: a body with flags is read without them", s.name)
			}
		}
	}
	for range 2 {
		for _, s := range samples() {
			f, ok := used[s.frame.Type()]
			if !ok {
				continue
			}
			want := AppendFrame(nil, s.corr, s.frame)
			if err := ParseFrame(headerOf(t, s), f, want[HeaderSize:]); err != nil || !bytes.Equal(AppendFrame(nil, s.corr, f), want) {
				t.Errorf("%s: %+v, %v", s.name, f, err)
			}
		}
	}
}

func TestAppendHeadIsTheFrameUpToTheBatch(t *testing.T) {
	for _, s := range samples() {
		var head []byte
		rest := restOf(s.frame)
		switch f := s.frame.(type) {
		case *Publish:
			if head = f.AppendHead(nil, s.corr); len(head) != HeaderSize+f.Head() {
				t.Errorf("%s: head has %d bytes, but Head() = %d", s.name, len(head)-HeaderSize, f.Head())
			}
		case *Import:
			head, rest = f.AppendHead(nil, s.corr), len(f.Batch)
		case *Deliver:
			head = f.AppendHead(nil)
		case *DeliverSlice:
			head = f.AppendHead(nil)
		case *Messages:
			head = f.AppendHead(nil)
		default:
			continue
		}
		if whole := AppendFrame(nil, s.corr, s.frame); !bytes.Equal(head, whole[:len(whole)-rest]) {
			t.Errorf("%s: head %x of frame %x", s.name, head, whole)
		}
	}
}

func TestHeader(t *testing.T) {
	want := Header{Type: TypePublish, Flags: 3, Size: MaxFrame, Corr: 1<<64 - 1}
	b := AppendHeader(nil, want)
	if got, err := ParseHeader([HeaderSize]byte(b)); err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
	b[0] ^= 1
	if _, err := ParseHeader([HeaderSize]byte(b)); !errors.Is(err, code.Protocol) {
		t.Errorf("wrong magic: %v", err)
	}
	for _, size := range []uint32{MaxFrame + 1, 0x7fffffff, 0xffffffff} {
		b := AppendHeader(nil, Header{Type: TypePublish, Size: size})
		if _, err := ParseHeader([HeaderSize]byte(b)); !errors.Is(err, code.Protocol) {
			t.Errorf("size %d: %v", size, err)
		}
	}
}

func TestSupported(t *testing.T) {
	for typ := range 256 {
		h := Header{Type: Type(typ)}
		err := h.Supported()
		if Type(typ).Known() != (err == nil) || (err != nil && !errors.Is(err, code.Unsupported)) {
			t.Errorf("type %d: %v", typ, err)
		}
		for bit := range 8 {
			h.Flags = 1 << bit
			known := h.Flags&Type(typ).flags() != 0
			if err := h.Supported(); known != (err == nil) || (err != nil && !errors.Is(err, code.Unsupported)) {
				t.Errorf("type %d with flag %#x: %v", typ, h.Flags, err)
			}
			if f := newFrame(Type(typ)); f != nil && !known && !errors.Is(ParseFrame(h, f, nil), code.Unsupported) {
				t.Errorf("type %d with flag %#x is parsed", typ, h.Flags)
			}
			if f, ok := newFrame(Type(typ)).(Flagged); ok && !known && f.ParseFlags(h.Flags, nil) == nil {
				t.Errorf("type %d accepts unknown flag %#x", typ, h.Flags)
			}
		}
	}
}

func TestEncodingDoesNotAllocate(t *testing.T) {
	buf := make([]byte, 0, 4096)
	for _, s := range samples() {
		if n := testing.AllocsPerRun(100, func() { buf = AppendFrame(buf[:0], s.corr, s.frame) }); n != 0 {
			t.Errorf("append %s: %v allocations", s.name, n)
		}
	}
	for _, f := range []Frame{&Publish{}, &Published{}, &Deliver{}, &Progress{}, &Gap{}, &Subscribe{}, &DeliverSlice{}, &Commit{}, &Messages{}, &Settled{}, &Flow{}} {
		for _, s := range samples() {
			if x, ok := s.frame.(*Subscribe); s.frame.Type() != f.Type() || (ok && x.Flags() != 0) { // it copies its strings
				continue
			}
			if x, ok := s.frame.(*Published); ok && x.Refusal != nil { // like any error
				continue
			}
			if x, ok := s.frame.(*Publish); ok && x.Kept.IsSet() { // it copies the name
				continue
			}
			body, h := s.frame.Append(nil), headerOf(t, s)
			if n := testing.AllocsPerRun(100, func() { _ = ParseFrame(h, f, body) }); n != 0 {
				t.Errorf("parse %s: %v allocations", s.name, n)
			}
		}
	}
}

// The codec must not move a local frame to the heap, because these are sent along with the records.
func TestLocalFramesDoNotAllocate(t *testing.T) {
	buf := make([]byte, 0, 64)
	n := testing.AllocsPerRun(100, func() {
		credit, progress, now, ping := Credit{Bytes: 1}, Progress{Next: 1}, ShardTime{Now: 1}, Ping{}
		flow := Flow{ByteLimit: 1, HasCapacity: true}
		for _, err := range [...]error{
			credit.Parse(credit.Append(buf)),
			progress.Parse(progress.Append(buf)),
			now.Parse(now.Append(buf)),
			ping.Parse(ping.Append(buf)),
			flow.ParseFlags(flow.Flags(), flow.Append(buf)),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzFrames parses any body as any type. It must not panic or allocate more than a small multiple
// of the body, and an accepted frame has exactly one encoding.
func FuzzFrames(f *testing.F) {
	for _, s := range samples() {
		f.Add(byte(s.frame.Type()), headerOf(f, s).Flags, s.frame.Append(nil))
	}
	f.Fuzz(func(t *testing.T, typ, flags byte, body []byte) {
		frame := newFrame(Type(typ))
		h := Header{Type: Type(typ), Flags: flags, Size: uint32(len(body))}
		if frame == nil || h.Supported() != nil {
			return
		}
		if err := ParseFrame(h, frame, body); err != nil {
			if _, ok := errors.AsType[*ParseError](err); !ok || code.From(err).Code != code.BadRequest {
				t.Fatalf("untyped error %v", err)
			}
			return
		}
		published, _ := frame.(*Published)
		hasError := Type(typ) == TypeError || (published != nil && published.Refusal != nil)
		again := AppendFrame(nil, 0, frame)
		if [HeaderSize]byte(again) != [HeaderSize]byte(AppendHeader(nil, h)) && !hasError {
			t.Fatalf("header %+v became %x", h, again[:HeaderSize])
		}
		again = again[HeaderSize:]
		if len(again) != frame.Size() {
			t.Fatalf("Size %d, Append wrote %d", frame.Size(), len(again))
		}
		// Unknown details are dropped, so an error may shrink. All other frames must match exactly.
		if !hasError && !bytes.Equal(again, body) {
			t.Fatalf("two encodings of one frame: %x and %x", body, again)
		}
	})
}

// FuzzHeader checks that any bytes give a header within the limits or a protocol error.
func FuzzHeader(f *testing.F) {
	f.Add(AppendFrame(nil, 7, &Ping{}))
	f.Add(AppendHeader(nil, Header{Type: 0x7f, Size: 0xffffffff}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < HeaderSize {
			return
		}
		h, err := ParseHeader([HeaderSize]byte(b[:HeaderSize]))
		if err != nil {
			if !errors.Is(err, code.Protocol) {
				t.Fatal(err)
			}
			return
		}
		if h.Size > MaxFrame || !bytes.Equal(AppendHeader(nil, h), b[:HeaderSize]) {
			t.Fatalf("accepted %+v", h)
		}
	})
}

func TestErrorRoundTrip(t *testing.T) {
	sent := code.New(code.Overloaded, "publish a/b/c: quota").Retry(1500*time.Microsecond).At("b2:7420", 9).
		With(code.DetailLimit, 100)
	words := make([]uint64, batch.MaxRecords/64+1)
	words[1], words[len(words)-1] = 0b101, 1
	sent.Details.Refused = code.IndexesOf(words)
	var f Error
	if err := f.Parse(NewError(sent).Append(nil)); err != nil {
		t.Fatal(err)
	}
	got := f.Err()
	if got.Code != sent.Code || got.Class != sent.Class || got.Message != sent.Message || got.Address != sent.Address ||
		got.Generation != sent.Generation || got.Details != sent.Details {
		t.Errorf("got %+v, sent %+v", got, sent)
	}
	if got.RetryAfter != 2*time.Millisecond {
		t.Errorf("a wait of 1.5 ms became %v, want 2 ms: never too early", got.RetryAfter)
	}
}

func TestErrorOfAnyGoError(t *testing.T) {
	f := NewError(context.DeadlineExceeded)
	if f.Code != code.Timeout || f.Class != code.ClassUnknown {
		t.Errorf("got %+v", f)
	}
	if f := NewError(code.New(code.Internal, "%s", strings.Repeat("x", 5000))); len(f.Message) != maxMessage {
		t.Errorf("message of %d bytes", len(f.Message))
	}
}

// An error with details and codes from a newer broker is still parsed.
func TestErrorFromNewerPeer(t *testing.T) {
	f := &Error{Code: 900, Class: code.ClassRefused, Message: "new"}
	body := f.Append(nil)
	body[len(body)-1] = 2
	body = binary.LittleEndian.AppendUint64(append(body, byte(code.DetailLimit)), 8)
	body = binary.LittleEndian.AppendUint64(append(body, 250), 1)
	var got Error
	if err := got.Parse(body); err != nil {
		t.Fatal(err)
	}
	if v, ok := got.Details.Get(code.DetailLimit); !ok || v != 8 || got.Details.Len() != 1 {
		t.Errorf("details %+v", got.Details)
	}
	if got.Err().Class != code.ClassRefused {
		t.Error("an unknown code did not keep the class that the peer sent")
	}
}
