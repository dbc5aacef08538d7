// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Serializers never upload the imports below google/protobuf, google/type and confluent, so a
// registry must know them.

var standardImports = protocompile.WithStandardImports(protocompile.ResolverFunc(
	func(string) (protocompile.SearchResult, error) { return protocompile.SearchResult{}, fs.ErrNotExist }))

// standardImport returns a file of google/protobuf, or nil.
func standardImport(path string) protoreflect.FileDescriptor {
	found, _ := standardImports.FindFileByPath(path)
	return found.Desc
}

// checkWellKnownTypes refuses a message that has the name of a type with a JSON form of its own,
// and other fields. The library would panic on it, or recurse without end. Some clients register
// the true definitions.
func checkWellKnownTypes(files *protoregistry.Files) error {
	for _, name := range []string{"any", "duration", "field_mask", "struct", "timestamp", "wrappers"} {
		messages := standardImport("google/protobuf/" + name + ".proto").Messages()
		for i := range messages.Len() {
			standard := messages.Get(i)
			found, _ := files.FindDescriptorByName(standard.FullName()) // nil if the schema lacks it
			own, ok := found.(protoreflect.MessageDescriptor)
			if ok && own != standard && !proto.Equal(protodesc.ToDescriptorProto(own), protodesc.ToDescriptorProto(standard)) {
				return fmt.Errorf("%s differs from the well-known type of that name; import that, or use another package", own.FullName())
			}
		}
	}
	return nil
}

// builtinText returns the source of a file of google/type or confluent.
func builtinText(file string) (string, bool) {
	declarations, ok := builtins[file]
	pkg := strings.ReplaceAll(path.Dir(file), "/", ".")
	return fmt.Sprintf(`syntax = "proto3"; package %s; %s`, pkg, declarations), ok
}

// builtins states only the names, numbers and types that records and options depend on. The module
// with Google's generated code would bring all of its cloud clients into the build list.
var builtins = map[string]string{
	"confluent/meta.proto": `import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
		message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
	"confluent/type/decimal.proto": `message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
	"confluent/type/variant.proto": `message Variant { bytes metadata = 1; bytes value = 2; }`,

	"google/type/calendar_period.proto": enumText("CalendarPeriod", "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR"),
	"google/type/color.proto": `import "google/protobuf/wrappers.proto";
		message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }`,
	"google/type/date.proto": `message Date { int32 year = 1; int32 month = 2; int32 day = 3; }`,
	"google/type/datetime.proto": `import "google/protobuf/duration.proto";
		message DateTime {
			int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
			oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }
		}
		message TimeZone { string id = 1; string version = 2; }`,
	"google/type/dayofweek.proto": enumText("DayOfWeek", "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY"),
	"google/type/decimal.proto":   `message Decimal { string value = 1; }`,
	"google/type/expr.proto":      `message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }`,
	"google/type/fraction.proto":  `message Fraction { int64 numerator = 1; int64 denominator = 2; }`,
	"google/type/interval.proto": `import "google/protobuf/timestamp.proto";
		message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }`,
	"google/type/latlng.proto":         `message LatLng { double latitude = 1; double longitude = 2; }`,
	"google/type/localized_text.proto": `message LocalizedText { string text = 1; string language_code = 2; }`,
	"google/type/money.proto":          `message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }`,
	"google/type/month.proto": enumText("Month",
		"MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER"),
	"google/type/phone_number.proto": `message PhoneNumber {
			message ShortCode { string region_code = 1; string number = 2; }
			oneof kind { string e164_number = 1; ShortCode short_code = 2; }
			string extension = 3;
		}`,
	"google/type/postal_address.proto": `message PostalAddress {
			int32 revision = 1; string region_code = 2; string language_code = 3; string postal_code = 4;
			string sorting_code = 5; string administrative_area = 6; string locality = 7; string sublocality = 8;
			repeated string address_lines = 9; repeated string recipients = 10; string organization = 11;
		}`,
	"google/type/quaternion.proto": `message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }`,
	"google/type/timeofday.proto":  `message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }`,
}

// enumText declares an enum whose values are numbered from zero.
func enumText(name, values string) string {
	var body strings.Builder
	for number, value := range strings.Fields(values) {
		fmt.Fprintf(&body, "%s = %d; ", value, number)
	}
	return fmt.Sprintf("enum %s { %s}", name, &body)
}
