// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Setting declares one setting of a log or of a group. The flags, the audit's details, the questions for
// consent and docs/reference/settings.md are derived from [LogSettings] and [GroupSettingList].
type Setting struct {
	// Name is the setting's name in JSON. Its Go fields have that name without the underscores.
	Name string
	Type SettingType
	// Help describes the setting without its range and default. A setting without help has no flag, and is
	// not in the reference.
	Help string

	// Default is the value of an omitted setting, or nil for zero.
	Default any
	// DefaultRule describes a default that depends on other settings.
	DefaultRule string
	// Implied is the value that zero stands for in a struct, or nil.
	Implied any

	// Choices lists the values of a [SettingWord].
	Choices []string
	// Min and Max bound a number, a size in bytes, or a duration in nanoseconds. A Max of 0 sets no bound.
	Min, Max int64
	// Zero is the special meaning of zero, such as "no limit". Zero is then valid in spite of Min.
	Zero string

	// Lowering describes what a lower value deletes, with a %v for the value. Such a change needs consent.
	Lowering string
}

// SettingType says how a setting's value is written.
type SettingType string

// The types of settings, as the reference names them.
const (
	SettingNumber   SettingType = "number"
	SettingSize     SettingType = "size"
	SettingDuration SettingType = "duration"
	SettingSwitch   SettingType = "switch"
	SettingWord     SettingType = "word"
	SettingText     SettingType = "text" // free text, which an audit entry must not show

	SettingDurations SettingType = "durations"
	SettingObject    SettingType = "object" // a pointer to a struct, with a String method that accepts nil
)

// Flag returns the name of the setting's flag, without the leading dashes.
func (s *Setting) Flag() string { return strings.ReplaceAll(s.Name, "_", "-") }

// field returns the setting's field in the struct that document points to. It is invalid if there is none.
func (s *Setting) field(document any) reflect.Value {
	name := strings.ReplaceAll(s.Name, "_", "")
	return reflect.ValueOf(document).Elem().FieldByNameFunc(func(field string) bool { return strings.EqualFold(field, name) })
}

// Get returns the setting's value in a struct such as *[LogSpec] or *[GroupSettings]. It returns nil if the
// struct has no such field, or the field is a nil pointer. Numbers and sizes are int64, and durations are
// [Duration]. Get uses reflection, so keep it off hot paths.
func (s *Setting) Get(document any) any {
	switch v := reflect.Indirect(s.field(document)); {
	case !v.IsValid():
		return nil
	case s.Type == SettingDuration:
		return Duration(v.Int())
	case v.CanInt():
		return v.Int()
	default:
		return v.Interface()
	}
}

// Set stores a value where [Setting.Get] finds it, or does nothing if the struct has no such field. A nil
// value clears the field. Set panics unless value, or what it points to, converts to the field's type.
func (s *Setting) Set(document, value any) {
	switch field, v := s.field(document), reflect.Indirect(reflect.ValueOf(value)); {
	case !field.IsValid():
	case !v.IsValid():
		field.SetZero()
	case field.Kind() == reflect.Pointer:
		// Copies of the struct share the old pointer, so the value needs a new one.
		field.Set(reflect.New(field.Type().Elem()))
		field.Elem().Set(v.Convert(field.Type().Elem()))
	default:
		field.Set(v.Convert(field.Type()))
	}
}

// Text formats the setting's value in a struct. Values with the same text have the same effect.
func (s *Setting) Text(document any) string {
	if s.Type == SettingObject {
		return fmt.Sprint(s.field(document).Interface())
	}
	value := s.Get(document)
	if isZero(value) && s.Implied != nil {
		value = s.Implied
	}
	if value == nil { // the struct omits a number or a duration
		return s.format(0)
	}
	return cmp.Or(fmt.Sprint(value), "absent")
}

func isZero(value any) bool { return value == nil || reflect.ValueOf(value).IsZero() }

// format returns the text of a number, a size or a duration.
func (s *Setting) format(n int64) string {
	if s.Type == SettingDuration {
		return Duration(n).String()
	}
	return strconv.FormatInt(n, 10)
}

// DefaultText describes the default, or returns "" if that is zero.
func (s *Setting) DefaultText() string {
	if value := cmp.Or(s.Default, s.Implied); s.DefaultRule == "" && !isZero(value) {
		return strings.ReplaceAll(strings.Trim(fmt.Sprint(value), "[]"), " ", ",") // a list as its flag takes it
	}
	return s.DefaultRule
}

// Range describes the valid values of a number, a size or a duration, as in "1s to 1d; 0s means no limit". It
// returns "" if there is nothing to say.
func (s *Setting) Range() string {
	format := s.format
	if s.Type == SettingSize {
		format = FormatBytes
	}
	switch {
	case s.Max != 0:
		return format(s.Min) + " to " + format(s.Max) + s.zeroNote()
	case s.Min != 0:
		return "at least " + format(s.Min) + s.zeroNote()
	}
	return strings.TrimPrefix(s.zeroNote(), "; ")
}

func (s *Setting) zeroNote() string {
	if s.Zero == "" {
		return ""
	}
	return "; " + s.format(0) + " means " + s.Zero
}

// fault returns why a result of [Setting.Get] is not among the choices or not in the range, or else "".
func (s *Setting) fault(value any) string {
	if isZero(value) && (s.Zero != "" || s.Implied != nil) {
		return ""
	}
	if word, _ := value.(string); s.Type == SettingWord && !slices.Contains(s.Choices, word) {
		return fmt.Sprintf("%.100q is not one of %q", word, s.Choices)
	}
	switch v := reflect.ValueOf(value); {
	case !v.CanInt():
	case s.Max != 0 && (v.Int() < s.Min || v.Int() > s.Max):
		return fmt.Sprintf("%v is not between %s and %s%s", value, s.format(s.Min), s.format(s.Max), s.zeroNote())
	case v.Int() < s.Min:
		return fmt.Sprintf("%v is below the minimum of %s%s", value, s.format(s.Min), s.zeroNote())
	}
	return ""
}

// lossOfLowering returns s.Lowering with the new value, or "" unless the setting is lower in to than in from.
func (s *Setting) lossOfLowering(from, to any) string {
	if s.Lowering == "" {
		return ""
	}
	amount := func(document any) int64 {
		switch value := s.Get(document); {
		case !isZero(value):
			return reflect.ValueOf(value).Int()
		case s.Zero != "": // no limit
			return math.MaxInt64
		}
		return 0
	}
	if amount(to) >= amount(from) {
		return ""
	}
	if s.Type == SettingSize {
		return fmt.Sprintf(s.Lowering, ExactSize(amount(to)))
	}
	return fmt.Sprintf(s.Lowering, s.Text(to))
}

// Difference is a setting whose value is not the requested one. Have and Want are results of [Setting.Text].
type Difference struct{ Name, Have, Want string }

// Problem returns the difference as a fault of the request.
func (d Difference) Problem() Problem {
	return Problem{Path: d.Name, Message: "is " + d.Have + ", asked for " + d.Want}
}
