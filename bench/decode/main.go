// SPDX-License-Identifier: Apache-2.0

// Command decode starts a node with a schema registry, fills a stream with flat Avro records, and compares the
// rates of `margay sub` with and without --decode.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/program"
	"margay.dev/cluster/load"
)

const schema = `{"type": "record", "name": "Order", "fields": [
	{"name": "id", "type": "long"}, {"name": "customer", "type": "string"}, {"name": "item", "type": "string"},
	{"name": "quantity", "type": "int"}, {"name": "price", "type": "double"}, {"name": "paid", "type": "boolean"},
	{"name": "note", "type": ["null", "string"]}, {"name": "created", "type": "long"}]}`

func main() { program.Main("decode", run) }

// options are the flags.
type options struct {
	life.Options
	records, rounds int
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	var o options
	fs := program.Flags("decode", errOut)
	fs.IntVar(&o.records, "records", 500_000, "records in the stream")
	fs.IntVar(&o.rounds, "rounds", 3, "readings of the stream in each way")
	if err := o.Parse(fs, args); err != nil {
		return err
	}
	if o.Quick {
		o.records, o.rounds = min(o.records, 1000), 1
	}
	if o.records < 1 || o.rounds < 1 {
		return errors.New("want numbers above 0 (-h lists the flags)")
	}
	o.ServeArgs = []string{"--set", "schema_registry.listen=127.0.0.1:0"}
	return o.WithNode(ctx, func(n *life.Node) error { return o.measure(ctx, n, out) })
}

func (o *options) measure(ctx context.Context, n *life.Node, out io.Writer) error {
	if err := o.fill(ctx, n); err != nil {
		return err
	}
	for _, format := range []string{"raw", "text", "json"} {
		var plain, decoded []float64
		for range o.rounds {
			without, err := o.read(ctx, n, "--output", format)
			if err != nil {
				return err
			}
			with, err := o.read(ctx, n, "--output", format, "--decode")
			if err != nil {
				return err
			}
			plain, decoded = append(plain, without), append(decoded, with)
		}
		p, d := median(plain), median(decoded)
		if _, err := fmt.Fprintf(out, "| %s | %s | %s | %.2fx |\n", format, load.Thousands(int64(p)), load.Thousands(int64(d)), d/p); err != nil {
			return err
		}
	}
	return nil
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func (o *options) fill(ctx context.Context, n *life.Node) error {
	var lines bytes.Buffer
	for i := range o.records {
		fmt.Fprintf(&lines, `{"id":%d,"customer":"customer-%d","item":"a fountain pen in dark blue","quantity":%d,"price":%d.25,`+
			`"paid":true,"note":"leave it at the door","created":%d}`+"\n", i, i%5000, i%9, i%300, 1_800_000_000_000+i)
	}
	if err := n.Run(ctx, nil, io.Discard, "stream", "create", "orders"); err != nil {
		return err
	}
	if err := n.Run(ctx, strings.NewReader(schema), io.Discard, "schema", "register", "orders-value", "-"); err != nil {
		return err
	}
	return n.Run(ctx, &lines, io.Discard, "pub", "orders", "--lines", "--schema", "orders-value")
}

// read returns the records per second of one command, including its start.
func (o *options) read(ctx context.Context, n *life.Node, flags ...string) (float64, error) {
	var printed counter
	began := time.Now()
	err := n.Run(ctx, nil, &printed, append([]string{"sub", "orders", "--end"}, flags...)...)
	rate := float64(o.records) / time.Since(began).Seconds()
	if err == nil && slices.Contains(flags, "--decode") && (printed.lines != o.records || !printed.decoded) {
		err = fmt.Errorf("sub %v printed %d lines for %d records, or did not decode them", flags, printed.lines, o.records)
	}
	return rate, err
}

// counter counts the lines of the output, and looks for a field's name.
type counter struct {
	lines   int
	decoded bool
}

func (c *counter) Write(b []byte) (int, error) {
	c.lines += bytes.Count(b, []byte{'\n'})
	c.decoded = c.decoded || bytes.Contains(b, []byte(`"quantity":`))
	return len(b), nil
}
