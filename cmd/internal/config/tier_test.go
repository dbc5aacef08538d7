// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

// Loading sends no request, so these endpoints are never dialed.
func TestTierSettingsAreCheckedTogether(t *testing.T) {
	const (
		bucket = "URL=s3://history/prod ENDPOINT=http://127.0.0.1:1 "
		key    = "ACCESS_KEY_ID=id SECRET_ACCESS_KEY=hush "
		role   = "WEB_IDENTITY_TOKEN_FILE=/token ROLE_ARN=arn "
	)
	for _, c := range []struct{ settings, fault string }{
		{"URL=file:///mnt/tier", ""},
		{bucket + key, ""},
		{bucket + "CREDENTIALS_FILE=/keys", ""},
		{bucket + role + "STS_ENDPOINT=http://127.0.0.1:1", ""},
		{bucket + "INSTANCE_ROLE_ENDPOINT=http://127.0.0.1:1", ""},
		{bucket + "CONTAINER_ROLE_ENDPOINT=http://127.0.0.1:1/hush CONTAINER_TOKEN_FILE=/token", ""},
		{bucket + key + "ADDRESSING=path ENCRYPTION=aws:kms KMS_KEY_ID=k", ""},
		{bucket + key + "INSTANCE_ROLE_ENDPOINT=http://127.0.0.1:1", "exactly one of"},
		{bucket + "INSTANCE_ROLE_ENDPOINT=true", "tier.instance_role_endpoint must be"},
		{bucket + "CONTAINER_ROLE_ENDPOINT=http://127.0.0.1:1", "with a path"},
		{bucket + "CONTAINER_TOKEN_FILE=/token", "needs tier.container_role_endpoint"},
		{bucket + key + "ADDRESSING=dns", "path or virtual"},
		{bucket + key + "ADDRESSING=virtual", "needs a host name"},
		{bucket + key + "ENCRYPTION=kms", "tier.encryption must be"},
		{bucket + key + "KMS_KEY_ID=k", "needs tier.encryption"},
		{"URL=file:///mnt/tier ENCRYPTION=AES256", "only if tier.url begins with s3://"},
		{bucket, "exactly one of"},
		{bucket + key + "CREDENTIALS_FILE=/keys", "exactly one of"},
		{bucket + "ACCESS_KEY_ID=id", "tier.secret_access_key"},
		{bucket + role, "tier.sts_endpoint"},
		{key + "URL=s3://history", "tier.endpoint must be"},
		{key + "URL=s3://history ENDPOINT=127.0.0.1:1", "tier.endpoint must be"},
		{key + "URL=s3://127.0.0.1:1/b ENDPOINT=http://[::1]", "not a bucket's name"},
		{key + "URL=s3://history/../x ENDPOINT=http://[::1]", "relative part"},
		{key + "URL=s3://id:hush@history ENDPOINT=http://[::1]", "tier.url must be"},
		{"URL=/mnt/tier", "tier.url must be"},
		{"URL=file://mnt/tier", "absolute path"},
		{key + "URL=file:///mnt/tier", "only if tier.url begins with s3://"},
		{"ENDPOINT=http://127.0.0.1:1", "only if tier.url begins with s3://"},
	} {
		environ := []string{"HOME=/home/ann"}
		for setting := range strings.FieldsSeq(c.settings) {
			environ = append(environ, "MARGAY_TIER_"+setting)
		}
		r, err := Load(Input{Environ: environ})
		shown := fmt.Sprint(err)
		if err == nil {
			shown = fmt.Sprint(r.Settings)
		}
		if (err == nil) != (c.fault == "") || !strings.Contains(shown, c.fault) || strings.Contains(shown, "hush") {
			t.Errorf("%s: got %.300s; want the fault %q, and no secret", c.settings, shown, c.fault)
		}
	}
}

func TestECSVariableOnlyCompletesAConfiguredEndpoint(t *testing.T) {
	environ := []string{
		"HOME=/home/ann", "MARGAY_TIER_URL=s3://history", "MARGAY_TIER_ENDPOINT=http://127.0.0.1:1",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v2/task",
	}
	if _, err := Load(Input{Environ: environ}); !strings.Contains(fmt.Sprint(err), "exactly one of") {
		t.Errorf("without the setting: %v", err)
	}
	for path, want := range map[string]string{"": "/v2/task", "/": "/v2/task", "/own": "/own"} {
		r, err := Load(Input{Environ: append(environ, "MARGAY_TIER_CONTAINER_ROLE_ENDPOINT=http://127.0.0.1:2"+path)})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Config.Tier.Node().ContainerRoleEndpoint; got != "http://127.0.0.1:2"+want {
			t.Errorf("with the path %q: %s", path, got)
		}
	}
}
