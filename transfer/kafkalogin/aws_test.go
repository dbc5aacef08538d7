// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"crypto/sha1"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// machine gives the test a home with an expired single sign-on, and a role if hasRole is true. The role's
// endpoint is a mock on loopback, and no variable is left that would make the library ask another.
func machine(t *testing.T, hasRole bool) directory {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	role := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !hasRole {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		// The keys have expired, so each login renews them.
		fmt.Fprint(w, `{"AccessKeyId":"MACHINE","SecretAccessKey":"hunter2","Expiration":"2001-01-01T00:00:00Z"}`)
	}))
	t.Cleanup(role.Close)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.URL)
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	must(0, os.MkdirAll(filepath.Join(home, ".aws/sso/cache"), 0o700))
	directory(home).write(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))), []byte(`{"expiresAt":"2001-01-01T00:00:00Z"}`))
	return directory(home)
}

func TestAWSLoginNamesItsIdentityAndWhyItIsNotTheProfile(t *testing.T) {
	const (
		role    = "role_arn = arn:aws:iam::1:role/reader\n"
		keys    = "aws_access_key_id = PROFILE\naws_secret_access_key = hunter2\n"
		expired = "sso_session = work\nsso_account_id = 1\nsso_role_name = reader\n"
	)
	for name, c := range map[string]struct {
		config, variable, option string
		noRole                   bool
		key                      string // the access key of the login; empty if it fails
		cause                    string // in the error or the only warning; empty if there is none
	}{
		"no files":                {key: "MACHINE"},
		"only a region":           {config: "[default]\nregion = eu-west-1\n", key: "MACHINE"},
		"keys":                    {config: "[default]\n" + keys, key: "PROFILE"},
		"role_arn":                {config: "[default]\n" + role, key: "MACHINE", cause: "export-credentials"},
		"role_arn with keys":      {config: "[default]\n" + role + keys, key: "PROFILE", cause: "role_arn"},
		"expired":                 {config: "[profile p]\n" + expired, variable: "p", key: "MACHINE", cause: "aws sso login"},
		"misspelled":              {config: "[profile p]\n" + keys, variable: "q", key: "MACHINE", cause: "does not exist"},
		"malformed":               {config: "[default]\nhunter2\n", key: "MACHINE", cause: "malformed"},
		"expired, without a role": {config: "[default]\n" + expired, noRole: true, cause: "aws sso login"},
		"nothing":                 {noRole: true, cause: "404"},
		"role_arn in JAAS":        {config: "[profile p]\n" + role, option: "awsProfileName=p", cause: "role_arn"},
	} {
		t.Run(name, func(t *testing.T) {
			d := machine(t, !c.noRole)
			if c.config != "" {
				d.write(".aws/config", []byte(c.config))
			}
			t.Setenv("AWS_PROFILE", c.variable)
			file := d.write("client.properties", []byte(plaintext+"sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=x.IAMLoginModule required "+c.option+";"))
			var warnings []string
			l := must(Load(file, "", os.Getenv, func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }))
			var first []byte
			var err error
			for range 2 {
				_, first, err = l.SASL.Authenticate(t.Context(), "b-1.demo.kafka.eu-west-1.amazonaws.com:9098")
			}
			reported := fmt.Sprint(err, warnings)
			switch {
			case (err != nil) != (c.key == ""), c.key != "" && !strings.Contains(string(first), c.key+"/"):
				t.Errorf("got %s and %v, want the key %q", first, err, c.key)
			case !strings.Contains(reported, c.cause), strings.Contains(reported, "hunter2"):
				t.Errorf("got %s, want %q and no secret", reported, c.cause)
			case c.cause == "" && len(warnings) > 0:
				t.Errorf("got the warnings %q", warnings)
			case c.cause != "" && c.key != "" && (len(warnings) != 1 || !strings.Contains(warnings[0], c.key)):
				t.Errorf("got the warnings %q, want one that names %s", warnings, c.key)
			}
		})
	}
}
