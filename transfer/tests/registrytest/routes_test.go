// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/cluster/tests/bubble"
)

// Each request goes to another node than the one before, so every read must see another node's write.
func TestFranzGoOnJoinedNodes(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		c := startJoined(t, b)
		for _, check := range []func(*testing.T, site){checkVersions, checkLevels, checkReferences, checkDeletes, checkModes} {
			check(t, c.site)
		}
	})
}

func checkVersions(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	same(t, got(cl.SupportedTypes(ctx))(t), "[AVRO PROTOBUF JSON]")
	same(t, got(cl.Contexts(ctx))(t), "[.]")
	same(t, s.do("GET", "/subjects", ""), "200 []")
	first := got(cl.CreateSchema(ctx, "orders-value", record("a")))(t)
	if first.Version != 1 || first.ID < 1<<24 || first.ID >= 1<<30 || first.Schema.Schema != record("a").Schema {
		t.Errorf("the first version is %+v", first)
	}
	spaced := sr.Schema{Schema: strings.ReplaceAll(record("a").Schema, ",", " ,\n"), SchemaMetadata: &sr.SchemaMetadata{}}
	same(t, got(cl.CreateSchema(ctx, "orders-value", spaced))(t), first)
	same(t, got(cl.LookupSchema(ctx, ":.:orders-value", spaced))(t), first)
	same(t, got(cl.CreateSchema(ctx, "a/b c", spaced))(t).ID, first.ID)
	second := got(cl.CreateSchema(ctx, "orders-value", record("b")))(t)
	same(t, got(cl.SchemaByVersion(ctx, "orders-value", -1))(t), second)
	same(t, got(cl.Schemas(ctx, "orders-value"))(t), []sr.SubjectSchema{first, second})
	same(t, got(cl.Subjects(ctx))(t), "[a/b c orders-value]")
	same(t, got(cl.Subjects(sr.WithParams(ctx, sr.SubjectPrefix("ord"))))(t), "[orders-value]")
	same(t, got(cl.Subjects(sr.WithParams(ctx, sr.Offset(1), sr.Limit(5))))(t), "[orders-value]")
	same(t, len(got(cl.AllSchemas(ctx))(t)), 3)
	same(t, got(cl.AllSchemas(sr.WithParams(ctx, sr.LatestOnly)))(t)[1:], []sr.SubjectSchema{second})
	same(t, got(cl.SchemaByID(ctx, first.ID))(t), first.Schema)
	same(t, got(cl.SchemaTextByID(ctx, first.ID))(t), first.Schema.Schema)
	same(t, got(cl.SchemaTextByVersion(ctx, "orders-value", 2))(t), second.Schema.Schema)
	same(t, got(cl.SchemaByGUID(ctx, first.GUID))(t).Schema, first.Schema)
	same(t, got(cl.SchemaIDsByGUID(ctx, first.GUID))(t), []sr.ContextID{{Context: ".", ID: first.ID}})
	same(t, got(cl.SubjectsByID(ctx, first.ID))(t), "[a/b c orders-value]")
	fails(t, errOf(cl.SchemaByID(ctx, 1)), 40403)
	fails(t, errOf(cl.SchemaByVersion(ctx, "orders-value", 3)), 40402)
	fails(t, errOf(cl.SchemaByVersion(ctx, "orders-value", 0)), 42202)
	fails(t, errOf(cl.SubjectVersions(ctx, "orders")), 40401)
	fails(t, errOf(cl.LookupSchema(ctx, "orders", record("a"))), 40401)
	fails(t, errOf(cl.LookupSchema(ctx, "orders-value", record("c"))), 40403)

	tagged := sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"string"}`, SchemaMetadata: &sr.SchemaMetadata{Properties: map[string]string{"major": "1"}}}
	same(t, got(cl.CreateSchema(ctx, "tagged", tagged))(t).SchemaMetadata.Properties, "map[major:1]")
	same(t, s.do("GET", "/subjects/tagged/metadata?key=major&value=1", "")[:3], 200)
	same(t, s.do("GET", "/subjects/tagged/metadata?key=major&value=2", "")[:3], 404)
}

func checkLevels(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	asString := sr.Schema{Schema: `{"type":"record","name":"R","fields":[{"name":"a","type":"string","default":""}]}`}
	same(t, cl.Compatibility(ctx)[0].Level, sr.CompatBackward)
	fails(t, cl.Compatibility(ctx, "levels")[0].Err, 40408)
	same(t, got(cl.CheckCompatibility(ctx, "levels", -1, asString))(t).Is, true)
	got(cl.CreateSchema(ctx, "levels", record("a")))(t)
	err := errOf(cl.CreateSchema(ctx, "levels", asString))
	if fails(t, err, 409); !strings.Contains(fmt.Sprint(err), "version 1: ") {
		t.Errorf("the error names no version: %v", err)
	}
	got(cl.CreateSchema(ctx, "levels", record("b")))(t)
	same(t, got(cl.CheckCompatibility(ctx, "levels", -2, asString))(t).Is, true)
	if verdict := got(cl.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "levels", 1, asString))(t); verdict.Is || len(verdict.Messages) == 0 {
		t.Errorf("compared with version 1: %+v", verdict)
	}
	fails(t, errOf(cl.CheckCompatibility(ctx, "levels", 3, asString)), 40402)
	noError(t, cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFullTransitive})[0].Err)
	same(t, cl.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), "levels")[0].Level, sr.CompatFullTransitive)
	fails(t, errOf(cl.CreateSchema(ctx, "levels", asString)), 409)
	noError(t, cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "levels")[0].Err)
	same(t, got(cl.CreateSchema(ctx, "levels", asString))(t).Version, 3)
	same(t, cl.ResetCompatibility(ctx, "levels")[0].Level, sr.CompatNone)
	same(t, cl.ResetCompatibility(ctx)[0].Level, sr.CompatFullTransitive)
	fails(t, cl.ResetCompatibility(ctx, "levels")[0].Err, 40401)
	same(t, cl.Compatibility(ctx)[0].Level, sr.CompatBackward)
}

func checkReferences(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	const name = "shop/money.proto"
	order := sr.Schema{
		Type:       sr.TypeProtobuf,
		Schema:     `syntax = "proto3"; import "shop/money.proto"; import "google/protobuf/timestamp.proto"; message Order { Money total = 1; google.protobuf.Timestamp at = 2; }`,
		References: []sr.SchemaReference{{Name: name, Subject: name, Version: -1}},
	}
	fails(t, errOf(cl.CreateSchema(ctx, "proto-value", order)), 42201)
	got(cl.CreateSchema(ctx, name, sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Money { int64 cents = 1; }`}))(t)
	created := got(cl.CreateSchema(ctx, "proto-value", order))(t)
	same(t, created.References[0].Version, 1)
	same(t, got(cl.SchemaReferences(ctx, name, 1))(t), []sr.SubjectSchema{created})
	// Python's and .NET's serializers read and send descriptors.
	descriptor := got(cl.SchemaByID(sr.WithParams(ctx, sr.Format("serialized")), created.ID))(t)
	if strings.Contains(descriptor.Schema, " ") {
		t.Errorf("the descriptor is %q", descriptor.Schema)
	}
	same(t, got(cl.CreateSchema(ctx, "proto-value", descriptor))(t), created)
	fails(t, cl.DeleteSchema(ctx, name, 1, sr.SoftDelete), 42206)
	fails(t, errOf(cl.DeleteSubject(ctx, name, sr.SoftDelete)), 42206)

	// Java spells out a map's entry. Unless it normalizes, that shifts the index of A.
	java := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { repeated MEntry m = 1;
		message MEntry { option map_entry = true; int32 key = 1; int32 value = 2; } message A {} }`}
	plain := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { map<int32, int32> m = 1; message A {} }`}
	shifted := got(cl.CreateSchema(ctx, "maps-value", java))(t)
	descriptor = got(cl.SchemaByID(sr.WithParams(ctx, sr.Format("serialized")), shifted.ID))(t)
	same(t, got(cl.LookupSchema(ctx, "maps-value", descriptor))(t), shifted)
	unshifted := got(cl.CreateSchema(ctx, "maps-value", plain))(t)
	same(t, unshifted.Version, 2)
	same(t, got(cl.LookupSchema(sr.WithParams(ctx, sr.Normalize), "maps-value", java))(t), unshifted)
	// Go moves maps to the front. A lookup finds such a variant, and a registration keeps them apart.
	moved := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { message A {} map<int32, int32> m = 1; }`}
	last := got(cl.CreateSchema(ctx, "moved-value", moved))(t)
	same(t, got(cl.LookupSchema(ctx, "moved-value", plain))(t), last)
	same(t, got(cl.CreateSchema(ctx, "moved-value", plain))(t).Version, 2)
}

func checkDeletes(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	deleted := sr.WithParams(ctx, sr.ShowDeleted)
	first := got(cl.CreateSchema(ctx, "doomed", record("x")))(t)
	got(cl.CreateSchema(ctx, "doomed", record("y")))(t)
	fails(t, cl.DeleteSchema(ctx, "doomed", 1, sr.HardDelete), 40407)
	noError(t, cl.DeleteSchema(ctx, "doomed", 1, sr.SoftDelete))
	fails(t, cl.DeleteSchema(ctx, "doomed", 1, sr.SoftDelete), 40406)
	same(t, got(cl.SubjectVersions(ctx, "doomed"))(t), "[2]")
	same(t, got(cl.SubjectVersions(deleted, "doomed"))(t), "[1 2]")
	same(t, got(cl.SchemaByID(ctx, first.ID))(t), first.Schema)
	fails(t, errOf(cl.LookupSchema(ctx, "doomed", record("x"))), 40403)
	same(t, got(cl.LookupSchema(deleted, "doomed", record("x")))(t), first)
	again := got(cl.CreateSchema(ctx, "doomed", record("x")))(t)
	same(t, []int{again.ID, again.Version}, []int{first.ID, 3})
	noError(t, cl.DeleteSchema(ctx, "doomed", 1, sr.HardDelete))
	fails(t, errOf(cl.DeleteSubject(ctx, "doomed", sr.HardDelete)), 40405)
	same(t, got(cl.DeleteSubject(ctx, "doomed", sr.SoftDelete))(t), "[2 3]")
	fails(t, errOf(cl.DeleteSubject(ctx, "doomed", sr.SoftDelete)), 40404)
	fails(t, errOf(cl.SchemaByVersion(ctx, "doomed", -1)), 40401)
	same(t, got(cl.Subjects(sr.WithParams(ctx, sr.DeletedOnly)))(t), "[doomed]")
	same(t, got(cl.DeleteSubject(ctx, "doomed", sr.HardDelete))(t), "[2 3]")
	fails(t, errOf(cl.DeleteSubject(ctx, "doomed", sr.HardDelete)), 40401)
	fails(t, errOf(cl.SchemaByID(ctx, first.ID)), 40403)
}

func checkModes(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	same(t, cl.Mode(ctx)[0].Mode, sr.ModeReadWrite)
	fails(t, cl.Mode(ctx, "moved")[0].Err, 40409)
	fails(t, errOf(cl.RegisterSchema(ctx, "moved", record("m"), 12, 5)), 42205)
	fails(t, cl.SetMode(ctx, sr.ModeImport)[0].Err, 42205)
	noError(t, cl.SetMode(ctx, sr.ModeImport, "moved")[0].Err)
	for range 2 {
		imported := got(cl.CreateSchemaWithIDAndVersion(ctx, "moved", record("m"), 12, 5))(t)
		same(t, []int{imported.ID, imported.Version}, "[12 5]")
	}
	fails(t, errOf(cl.RegisterSchema(ctx, "moved", record("n"), 12, 6)), 42205)
	same(t, s.do("POST", "/subjects/moved/versions", `{"schema":"\"long\"","id":0,"version":1,"guid":"0F8FAD5B-D9CB-469F-A165-70867728950E"}`),
		`200 {"id":0,"version":1,"guid":"0f8fad5b-d9cb-469f-a165-70867728950e"}`)
	// Older registries accepted this default. The schema's producers must still find it.
	lax := sr.Schema{Schema: `{"type":"record","name":"R","fields":[{"name":"lax","type":"string","default":null}]}`}
	fails(t, errOf(cl.CreateSchema(ctx, "lax", lax)), 42201)
	got(cl.RegisterSchema(ctx, "moved", lax, 13, 4))(t)
	same(t, cl.ResetMode(ctx, "moved")[0].Mode, sr.ModeImport)
	same(t, got(cl.CreateSchema(ctx, "moved", record("n")))(t).Version, 6)
	same(t, got(cl.CreateSchema(ctx, "moved", lax))(t).ID, 13)

	noError(t, cl.SetMode(ctx, sr.ModeReadOnly)[0].Err)
	same(t, got(cl.CreateSchema(ctx, "moved", record("m")))(t).ID, 12)
	fails(t, errOf(cl.CreateSchema(ctx, "moved", record("o"))), 42205)
	fails(t, errOf(cl.DeleteSubject(ctx, "moved", sr.SoftDelete)), 42205)
	fails(t, cl.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone})[0].Err, 42205)
	noError(t, cl.SetMode(ctx, sr.ModeReadWrite, "moved")[0].Err)
	got(cl.CreateSchema(ctx, "moved", record("o")))(t)
}

func TestBadRequestsAreRefusedByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := startNode(t)
		const register, valid = "/subjects/s/versions", `"schema":"\"int\""`
		quoted := func(text string) string { return `{"schema":` + string(got(json.Marshal(text))(t)) + "}" }
		reference := `{"name":"n","subject":"s","version":1}`
		for _, c := range []struct{ method, path, body, status, code, cause string }{
			{"GET", "/associations/resources/-/orders", "", "404", "404", "no route"},
			{"DELETE", "/subjects//versions/1", "", "404", "404", "empty"},
			{"GET", "/contexts/.test/subjects", "", "422", "42208", "contexts"},
			{"POST", "/subjects/:.test:s/versions", "{" + valid + "}", "422", "42208", "contexts"},
			{"GET", "/schemas/ids/1?subject=:.test:", "", "422", "42208", "contexts"},
			{"PUT", "/config/:.:", `{"compatibility":"NONE"}`, "422", "42208", "reserved"},
			{"GET", "/subjects/a%00b/versions", "", "422", "42208", "control"},
			{"GET", "/subjects/" + strings.Repeat("s", 513) + "/versions", "", "422", "42208", "512"},
			{"GET", "/schemas/ids/99999999999", "", "404", "40403", "not found"},
			{"GET", "/subjects?limit=all", "", "400", "400", "limit"},
			{"POST", register, "", "400", "400", "JSON"},
			{"POST", register, `{"schema":{"type":"int"}}`, "400", "400", "schema"},
			{"POST", register, "{}", "422", "42201", "required"},
			{"POST", register, `{"schemaType":"XML",` + valid + "}", "422", "42201", "schemaType"},
			{"POST", register, quoted(`{"type":"record","name":"R","fields":[{"name":"a","type":"lonk"}]}`), "422", "42201", "lonk"},
			{"POST", register, quoted(strings.Repeat("[", 100_000)), "422", "42201", ""},
			{"POST", register, quoted(`"int"` + strings.Repeat(" ", 1<<20)), "422", "42209", "limit"},
			{"POST", register, `{"references":[` + strings.Repeat(reference+",", 100) + reference + "]," + valid + "}", "422", "42201", "101 references"},
			{"POST", register, `{"ruleSet":{"domainRules":[{"type":"ENCRYPT"}]},` + valid + "}", "422", "42210", "ruleSet"},
			{"POST", register, `{"metadata":{"sensitive":["x"]},` + valid + "}", "422", "42201", "sensitive"},
			{"POST", register, `{"version":2,` + valid + "}", "422", "42201", "next version"},
			{"PUT", "/config", `{"compatibility":"SIDEWAYS"}`, "422", "42203", "SIDEWAYS"},
			{"PUT", "/config", `{"level":"NONE"}`, "422", "42203", "required"},
			{"PUT", "/config/s", `{"compatibility":"NONE","alias":"t"}`, "422", "42205", "alias"},
			{"PUT", "/config", `{"defaultRuleSet":{"encodingRules":[{}]}}`, "422", "42210", "defaultRuleSet"},
			{"PUT", "/mode", `{"mode":"FORWARD"}`, "422", "42204", "FORWARD"},
		} {
			response := s.do(c.method, c.path, c.body)
			if !strings.HasPrefix(response, c.status+` {"error_code":`+c.code+",") || !strings.Contains(response, c.cause) {
				t.Errorf("%s %.60s %.60s: got %.300s", c.method, c.path, c.body, response)
			}
		}
		same(t, s.do("POST", register, "{"+valid+"}", "Origin", "http://localhost:3000")[:3], 403)
		same(t, s.do("GET", "//subjects/?deleted=True", ""), "200 []")
		same(t, s.do("POST", register, `{"id":0,"version":0,"ruleSet":{"domainRules":[]},"references":null,"metadata":null,`+valid+"}")[:3], 200)
		same(t, s.do("POST", register, quoted(`"int"`+strings.Repeat(" ", 1<<20-5)))[:3], 200)
	})
}

func TestStalledUploadsDelayOnlyLargeSchemas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		cl, ctx := s.owner(), t.Context()
		var uploads []net.Conn
		for range 16 {
			conn := got(n.Network().DialContext(ctx, "tcp", strings.TrimPrefix(s.urls[0], "http://")))(t)
			uploads = append(uploads, conn)
			got(fmt.Fprintf(conn, "POST /subjects/s HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%33000s", s.key, 4<<20, ""))(t)
		}
		time.Sleep(time.Second)
		large := sr.Schema{Schema: `"int"` + strings.Repeat(" ", 40<<10)}
		fails(t, errOf(cl.RegisterSchema(ctx, "large", large, -1, -1)), 50301)
		got(cl.RegisterSchema(ctx, "small", record("a"), -1, -1))(t)
		for _, conn := range uploads {
			conn.Close()
		}
		time.Sleep(time.Second) // net/http lingers on a connection whose body is unread
		got(cl.RegisterSchema(ctx, "large", large, -1, -1))(t)
	})
}
