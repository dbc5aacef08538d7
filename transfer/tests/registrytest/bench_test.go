// SPDX-License-Identifier: Apache-2.0

//go:build unix

package registrytest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

// order returns an Avro schema of 600 bytes, which is compatible with all others.
func order(i int) sr.Schema {
	var fields strings.Builder
	for f := range 12 {
		fmt.Fprintf(&fields, `{"name":"field%d","type":"string","default":""},`, f)
	}
	return sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":"Order","fields":[%s{"name":"f%d","type":"int","default":0}]}`, &fields, i)}
}

// BenchmarkRegistry uses a node with real sockets and files, and logs in with an API key. The client runs in the same
// process, so the CPU time is that of both. Subjects have ten versions.
func BenchmarkRegistry(b *testing.B) {
	_, s := startNode(b)
	cl := s.owner()
	var ids []int
	register := func(b *testing.B) {
		b.Helper()
		ids = append(ids, got(cl.RegisterSchema(b.Context(), fmt.Sprint(len(ids)/10, "-value"), order(len(ids)), -1, -1))(b))
	}
	for _, size := range []int{2_000, 20_000} {
		for len(ids) < size {
			register(b)
		}
		b.Run(fmt.Sprint("lookup/", size), func(b *testing.B) {
			defer reportCPU(b, cpuTime(b))
			for i := 0; b.Loop(); i++ {
				got(cl.SchemaByID(b.Context(), ids[i*7919%len(ids)]))(b)
			}
		})
		b.Run(fmt.Sprint("register/", size), func(b *testing.B) {
			defer reportCPU(b, cpuTime(b))
			for b.Loop() {
				register(b)
			}
		})
	}
}

func cpuTime(b *testing.B) int64 {
	b.Helper()
	var usage syscall.Rusage
	noError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage.Utime.Nano() + usage.Stime.Nano()
}

func reportCPU(b *testing.B, since int64) {
	b.Helper()
	b.ReportMetric(float64(cpuTime(b)-since)/float64(b.N), "cpu-ns/op")
}
