// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	library "github.com/twmb/avro"

	"margay.dev/schemas/internal/format/jsonvalue"
)

// Printing a decimal takes more than linear time in its length.
const (
	maxPrecision    = 1000
	maxDecimalBytes = 512
)

// clock is the text form of a date, a time of day or a timestamp.
type clock struct {
	unit   time.Duration
	layout string // for printing
	syntax string // for parsing
}

const (
	day       = 24 * time.Hour
	localTime = "2006-01-02T15:04:05"
)

var clocks = map[string]*clock{
	"date":                   {day, time.DateOnly, time.DateOnly},
	"time-millis":            {time.Millisecond, time.TimeOnly + ".000", time.TimeOnly},
	"time-micros":            {time.Microsecond, time.TimeOnly + ".000000", time.TimeOnly},
	"timestamp-millis":       {time.Millisecond, localTime + ".000Z", time.RFC3339},
	"timestamp-micros":       {time.Microsecond, localTime + ".000000Z", time.RFC3339},
	"timestamp-nanos":        {time.Nanosecond, localTime + ".000000000Z", time.RFC3339},
	"local-timestamp-millis": {time.Millisecond, localTime + ".000", localTime},
	"local-timestamp-micros": {time.Microsecond, localTime + ".000000", localTime},
	"local-timestamp-nanos":  {time.Nanosecond, localTime + ".000000000", localTime},
}

// copyLogicalType copies a logical type that changes how a value is written in JSON. It omits an
// invalid one, as the specification requires.
func copyLogicalType(bare, object map[string]any) {
	t := library.SchemaNode{Type: fmt.Sprint(bare["type"]), Size: smallInt(bare["size"])}
	t.LogicalType, _ = object["logicalType"].(string)
	isDecimal := t.LogicalType == "decimal"
	if isDecimal {
		t.Precision, t.Scale = smallInt(object["precision"]), smallInt(object["scale"])
	}
	isMapped := isDecimal || t.LogicalType == "uuid" || clocks[t.LogicalType] != nil
	if !isMapped || !t.OkLogicalType() || t.Precision > maxPrecision || t.Size > maxDecimalBytes {
		return
	}
	bare["logicalType"] = t.LogicalType
	if isDecimal {
		copyAttribute(bare, object, "precision")
		copyAttribute(bare, object, "scale")
	}
}

// smallInt returns 0 for an absent attribute, and -1 for one that is not an integer of 32 bits.
func smallInt(attribute any) int {
	v, ok := jsonvalue.Int(attribute)
	if attribute != nil && (!ok || v != int64(int32(v))) {
		return -1
	}
	return int(v)
}

// appendJSON writes the underlying number if the year does not have four digits.
func (c *clock) appendJSON(dst []byte, t time.Time) []byte {
	switch year := t.Year(); {
	case 0 <= year && year <= 9999:
		return append(t.AppendFormat(append(dst, '"'), c.layout), '"')
	case c.unit == day:
		return strconv.AppendInt(dst, t.Unix()/int64(day/time.Second), 10)
	}
	return strconv.AppendInt(dst, t.Unix()*int64(time.Second/c.unit)+int64(t.Nanosecond())/int64(c.unit), 10)
}

// appendTimeOfDay writes the underlying number if it is not within one day.
func (c *clock) appendTimeOfDay(dst []byte, sinceMidnight time.Duration) []byte {
	if sinceMidnight < 0 || sinceMidnight >= day {
		return strconv.AppendInt(dst, int64(sinceMidnight/c.unit), 10)
	}
	return c.appendJSON(dst, time.Time{}.Add(sinceMidnight))
}

// parse refuses a time that the library would truncate, or that overflows.
func (c *clock) parse(value string) (time.Time, error) {
	t, err := time.Parse(c.syntax, value)
	if err != nil {
		return t, fmt.Errorf("want a number or a time like %s, not %.40q", c.layout, value)
	}
	if !t.Truncate(c.unit).Equal(t) || (c.unit == time.Nanosecond && !time.Unix(0, t.UnixNano()).Equal(t)) {
		return t, fmt.Errorf("%.40q does not fit a time in units of %v", value, c.unit)
	}
	return t, nil
}

// decimal returns a number that fits the type without rounding. Many programs write decimals as
// strings, so it accepts those too.
func (n *node) decimal(value any) (json.Number, error) {
	number, ok := value.(json.Number)
	if quoted, isString := value.(string); isString && len(quoted) <= 2*maxPrecision {
		parsed, _ := jsonvalue.Parse([]byte(quoted), 0) // nil on an error
		number, ok = parsed.(json.Number)
	}
	if !ok {
		return "", mismatch("a decimal number", value)
	}
	digits, exponent := jsonvalue.Decimal(number)
	zeros := exponent + n.Scale
	if zeros < 0 || (digits != "0" && len(strings.TrimPrefix(digits, "-"))+zeros > n.Precision) {
		return "", fmt.Errorf("%.40s does not fit decimal(%d, %d)", number, n.Precision, n.Scale)
	}
	return number, nil
}
