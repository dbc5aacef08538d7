// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"margay.dev/node/s3test"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/await"
)

const (
	segment     = "0102000000000000000000000000000f/7/segment"
	afterADay   = "<Expiration><Days>1</Days></Expiration>"
	noncurrent  = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
	expiresSoon = `expiry-date="Fri, 23 Dec 2112 00:00:00 GMT", rule-id="tidy up"`
)

// configuration returns one enabled rule with the id "tidy up".
func configuration(elements string) string {
	return `<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule><ID>tidy up</ID><Status>Enabled</Status>` +
		elements + "</Rule></LifecycleConfiguration>"
}

// bucket is a stand-in with lifecycle rules. Its fields may change between calls of the store.
type bucket struct {
	rules          string // the document; if empty, the bucket has none
	status         int    // if set, requests for the rules fail with it
	header         string // X-Amz-Expiration
	server         string // the header Server
	reads, uploads int
}

func (b *bucket) open(t *testing.T, cfg Config) *Store {
	return openInMemory(t, "store.test", cfg, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("lifecycle") {
			if r.Method == http.MethodPut {
				b.uploads++
			}
			w.Header().Set("X-Amz-Expiration", b.header)
			w.Header().Set("Server", b.server)
			sound(w, r)
			return
		}
		b.reads++
		switch {
		case b.status == http.StatusGatewayTimeout:
			<-r.Context().Done()
		case b.status != 0:
			sendError(w, b.status, "Refused")
		case b.rules == "":
			sound(w, r)
		default:
			io.WriteString(w, b.rules)
		}
	})
}

// outcome uploads a segment, checks it as before its file is deleted, and reads the owner.
func outcome(t *testing.T, s *Store) string {
	t.Helper()
	size := int64(len(content))
	stored := s.Put(t.Context(), segment, strings.NewReader(content), size, md5.Sum([]byte(content)))
	verified := s.Verify(t.Context(), tier.Object{Name: segment, Size: size})
	if _, err := s.Get(t.Context(), tier.OwnerName, 0, size); err != nil {
		t.Errorf("a read has failed: %v", err)
	}
	switch warning := s.Warning(); {
	case errors.Is(stored, tier.ErrExpiring) && errors.Is(verified, tier.ErrExpiring) && (s.Expiry() != nil || warning != ""):
		return "refused"
	case stored != nil || verified != nil || s.Expiry() != nil:
		return fmt.Sprint(stored, verified, s.Expiry())
	case strings.Contains(warning, "unchecked"):
		return "unchecked"
	case warning != "":
		return "warned"
	}
	return "passed"
}

func TestRulesThatDeleteObjectsAreRefused(t *testing.T) {
	filtered := func(filter string) string { return configuration("<Filter>" + filter + "</Filter>" + afterADay) }
	moved := func(class string) string {
		return "<Transition><Days>30</Days><StorageClass>" + class + "</StorageClass></Transition>"
	}
	const tag = "<Tag><Key>k</Key><Value>v</Value></Tag>"
	for want, documents := range map[string][]string{
		"refused": {
			configuration(afterADay),
			configuration(noncurrent + afterADay),
			configuration("<Expiration><Date>1999-01-01T00:00:00Z</Date></Expiration>"),
			configuration("<Expiration><Date>2112-01-01T00:00:00.000Z</Date></Expiration>"),
			configuration("<AllVersionsExpiration><Days>9</Days></AllVersionsExpiration>"),
			configuration("<Prefix>pro</Prefix>" + afterADay),
			filtered(""),
			filtered("<Prefix></Prefix><Tag><Key></Key></Tag><And></And>"),
			filtered("<Prefix>prod/</Prefix>"),
			filtered("<Prefix>prod/01</Prefix>"),
			filtered("<Prefix>prod/" + segment[:33] + "</Prefix>"),
			filtered("<Prefix>prod/" + segment[:35] + "</Prefix>"),
			filtered("<And><Prefix>prod</Prefix><ObjectSizeGreaterThan>9</ObjectSizeGreaterThan><ObjectSizeLessThan>11</ObjectSizeLessThan></And>"),
		},
		"warned": {
			filtered("<Prefix>prod/ab</Prefix>"),
			filtered("<ObjectSizeGreaterThan>10</ObjectSizeGreaterThan>"),
			filtered("<ObjectSizeLessThan>10</ObjectSizeLessThan>"),
			configuration(moved("GLACIER") + moved("STANDARD_IA")),
			configuration(moved("DEEP_ARCHIVE")),
		},
		"passed": {
			"",
			"<LifecycleConfiguration/>",
			strings.Replace(configuration(afterADay+moved("GLACIER")), "Enabled", "Disabled", 1),
			configuration(noncurrent),
			configuration("<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"),
			configuration("<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"),
			configuration(moved("GLACIER_IR")),
			configuration("<Prefix>test/</Prefix>" + afterADay),
			filtered("<Prefix>production/</Prefix>"),
			filtered("<Prefix>prod/probe/</Prefix>"),
			filtered("<Prefix>prod/cafe/</Prefix>"),
			filtered(tag),
			filtered("<And><Prefix>prod/</Prefix>" + tag + "</And>"),
			filtered("<ObjectSizeGreaterThan>5368709120</ObjectSizeGreaterThan>"),
			filtered("<ObjectSizeLessThan>1</ObjectSizeLessThan>"),
		},
		"unchecked": {
			"<ListBucketResult/>",
			"<LifecycleConfiguration><Rule>",
			"<LifecycleConfiguration><Rule><Action><Delete/></Action></Rule></LifecycleConfiguration>",
		},
	} {
		for _, document := range documents {
			b := &bucket{rules: document}
			if got := outcome(t, b.open(t, Config{Prefix: "prod"})); got != want || (b.uploads == 0) != (want == "refused") {
				t.Errorf("%s: %s after %d uploads, want %s", document, got, b.uploads, want)
			}
		}
	}
}

func TestExpirationHeaderIsRefutedOnlyByItsRule(t *testing.T) {
	for name, c := range map[string]struct {
		bucket
		setting, want string
	}{
		"noncurrent versions": {bucket{rules: configuration(noncurrent), header: expiresSoon}, "", "passed"},
		"an encoded id":       {bucket{rules: configuration(noncurrent), header: strings.Replace(expiresSoon, "y u", "y%20u", 1)}, "", "passed"},
		"an unknown rule":     {bucket{rules: configuration(noncurrent), header: strings.Replace(expiresSoon, "tidy", "give", 1)}, "", "refused"},
		"a tagged object":     {bucket{rules: configuration("<Filter><Tag><Key>k</Key></Tag></Filter>" + afterADay), header: expiresSoon}, "", "refused"},
		"unreadable rules":    {bucket{status: http.StatusForbidden, header: expiresSoon}, "", "refused"},
		"overruled header":    {bucket{status: http.StatusForbidden, header: expiresSoon}, IgnoreLifecycle, "passed"},
		"overruled rule":      {bucket{rules: configuration(afterADay)}, IgnoreLifecycle, "passed"},
	} {
		if got := outcome(t, c.open(t, Config{Lifecycle: c.setting})); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestUnreadableRulesStopNoUpload(t *testing.T) {
	for _, status := range []int{http.StatusForbidden, http.StatusNotImplemented, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := (&bucket{status: status}).open(t, Config{})
			if got := outcome(t, s); got != "unchecked" || !strings.Contains(s.Warning(), "s3:GetLifecycleConfiguration") || time.Since(began) > rulesTimeout {
				t.Errorf("status %d: %s after %v: %s", status, got, time.Since(began), s.Warning())
			}
		})
	}
}

func TestRulesAreReadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(bucket)
		s := b.open(t, Config{})
		expect := func(after time.Duration, want string, reads int) {
			t.Helper()
			time.Sleep(after)
			if got := outcome(t, s); got != want || b.reads != reads {
				t.Fatalf("%s after %d reads of the rules, want %s after %d", got, b.reads, want, reads)
			}
		}
		expect(0, "passed", 1)
		expect(rulesLife/2, "passed", 1)
		b.rules = configuration(afterADay)
		time.Sleep(rulesLife)
		if _, err := s.Get(t.Context(), tier.OwnerName, 0, 1); err != nil || !errors.Is(s.Expiry(), tier.ErrExpiring) {
			t.Errorf("an idle store reports %v and %v", err, s.Expiry())
		}
		b.status = http.StatusForbidden
		expect(refusalLife, "refused", 3)
		b.status, b.rules = 0, ""
		expect(refusalLife, "passed", 4)
	})
}

func TestWarningOutlastsADeletingRuleUntilTheOperatorVouches(t *testing.T) {
	disabled := strings.Replace(configuration(afterADay), "Enabled", "Disabled", 1)
	for _, afterwards := range []string{"", disabled} {
		synctest.Test(t, func(t *testing.T) {
			disk := memfs.New(rand.New(rand.NewPCG(1, 0)))
			b := &bucket{rules: configuration(afterADay)}
			start := func(cfg Config) *Store {
				s := b.open(t, cfg)
				if err := s.RememberRulesIn(disk, "/lifecycle.json"); err != nil {
					t.Fatal(err)
				}
				return s
			}
			expect := func(when string, s *Store, warned bool) {
				t.Helper()
				got := outcome(t, s)
				if warning := s.PastRuleWarning(); got != "passed" || strings.Contains(warning, `"tidy up"`) != warned {
					t.Errorf("%s: %s, with the warning %q", when, got, warning)
				}
			}
			s := start(Config{})
			outcome(t, s)
			b.rules = afterwards
			time.Sleep(rulesLife)
			expect("without the rule", s, true)
			expect("after a restart", start(Config{}), true)
			expect("in a new bucket", start(Config{Bucket: "saved"}), false)
			expect("back in the old bucket", start(Config{}), true)
			expect("while the operator vouches", start(Config{Lifecycle: IgnoreLifecycle}), false)
			expect("afterwards", start(Config{}), false)
		})
	}
}

func TestDisabledRuleWarnsOnlyOnSeaweedFS(t *testing.T) {
	for server, warned := range map[string]bool{"SeaweedFS 30GB 4.18": true, "AmazonS3": false} {
		b := &bucket{rules: strings.Replace(configuration(afterADay), "Enabled", "Disabled", 1), server: server}
		s := b.open(t, Config{})
		if got := outcome(t, s); got != "passed" || (s.PastRuleWarning() != "") != warned {
			t.Errorf("%s: %s, with the warning %q", server, got, s.PastRuleWarning())
		}
	}
}

func TestRuleThatPreventsTheFirstClaimLeavesNoWarning(t *testing.T) {
	s := (&bucket{rules: configuration(afterADay)}).open(t, Config{})
	if err := tier.Claim(t.Context(), s, tier.Owner{Cluster: "c"}); !errors.Is(err, tier.ErrExpiring) || s.PastRuleWarning() != "" {
		t.Errorf("got %v, with the warning %q", err, s.PastRuleWarning())
	}
}

// SeaweedFS announces no expiry in its responses.
func testRuleOnSeaweedFS(t *testing.T, server s3test.Server) {
	openAt := func(prefix string) *Store {
		key := Credentials{AccessKeyID: server.AccessKeyID, SecretAccessKey: server.SecretAccessKey}
		return open(t, server.Endpoint, Config{Bucket: server.Bucket, Prefix: prefix, Credentials: key})
	}
	const folder = "expiring"
	admin := openAt("")
	if err := admin.keys.await(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := tier.Claim(t.Context(), openAt(folder), tier.Owner{Cluster: "c"}); err != nil {
		t.Fatal(err)
	}
	setRule := func(status string) {
		err := admin.core.SetBucketLifecycle(t.Context(), admin.cfg.Bucket, &lifecycle.Configuration{Rules: []lifecycle.Rule{{
			ID: "tidy", Status: status, RuleFilter: lifecycle.Filter{Prefix: folder + "/"}, Expiration: lifecycle.Expiration{Days: 1},
		}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	setRule("Enabled")
	await.True(t, "the refusal of an upload", func() bool { return errors.Is(put(t, openAt(folder)), tier.ErrExpiring) })
	s := openAt("lasting")
	if err := put(t, s); err != nil || s.Warning() != "" {
		t.Errorf("in another folder: %v; %s", err, s.Warning())
	}
	setRule("Disabled")
	await.True(t, "the warning of a disabled rule", func() bool {
		s := openAt(folder)
		_, err := tier.ReadOwner(t.Context(), s)
		return err == nil && s.Expiry() == nil && s.PastRuleWarning() != ""
	})
}
