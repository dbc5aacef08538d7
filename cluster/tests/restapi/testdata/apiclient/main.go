// SPDX-License-Identifier: Apache-2.0

// Command apiclient calls one operation of the generated client, and prints the status and the body.
// It fails if the request or the response does not fit the generated types.
//
//	apiclient OPERATION BODY [PATH-PARAMETER]...
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"reflect"
	"strings"

	_ "github.com/oapi-codegen/runtime" // imported by the generated code
)

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(os.Getenv("API_CA")))
	client, err := NewClientWithResponses(os.Getenv("API_URL"),
		WithHTTPClient(&http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}),
		WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
			r.Header.Set("Authorization", "Bearer "+os.Getenv("API_TOKEN"))
			return nil
		}))
	if err != nil {
		log.Fatal(err)
	}
	name := ""
	for word := range strings.SplitSeq(os.Args[1], "-") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	method := reflect.ValueOf(client).MethodByName(name + "WithResponse")
	results := method.Call(arguments(method.Type(), append(os.Args[3:], os.Args[2])))
	if !results[1].IsNil() {
		log.Fatal(results[1])
	}
	response := results[0].Elem()
	status := response.FieldByName("HTTPResponse").Interface().(*http.Response).StatusCode
	body := response.FieldByName("Body").Bytes()
	if status >= http.StatusBadRequest {
		decode(body, reflect.TypeFor[ProblemDocument]())
	} else if len(body) > 0 {
		decode(body, response.FieldByName(fmt.Sprint("JSON", status)).Elem().Type())
	}
	fmt.Printf("%d %s", status, body)
}

// arguments converts the path parameters and the body. It leaves out the optional parameters.
func arguments(method reflect.Type, texts []string) []reflect.Value {
	args := []reflect.Value{reflect.ValueOf(context.Background())}
	for i := 1; i < method.NumIn()-1; i++ {
		switch t := method.In(i); t.Kind() {
		case reflect.Pointer:
			args = append(args, reflect.Zero(t))
		case reflect.String:
			args, texts = append(args, reflect.ValueOf(texts[0])), texts[1:]
		default:
			args, texts = append(args, decode([]byte(texts[0]), t)), texts[1:]
		}
	}
	return args
}

func decode(b []byte, t reflect.Type) reflect.Value {
	v, dec := reflect.New(t), json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v.Interface()); err != nil {
		log.Fatalf("%s is not a %v: %v", b, t, err)
	}
	return v.Elem()
}
