// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"golang.org/x/text/encoding/unicode"
	"software.sslmate.com/src/go-pkcs12"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type directory string

func (d directory) write(name string, data []byte) string {
	path := filepath.Join(string(d), name)
	must(0, os.WriteFile(path, data, 0o600))
	return path
}

func (d directory) load(name, text string) (*Login, error) {
	return Load(d.write(name, []byte(text)), "", func(name string) string {
		return map[string]string{"KRB5_CONFIG": filepath.Join(string(d), "krb5.conf"), "KRB5CCNAME": filepath.Join(string(d), "tickets")}[name]
	}, func(string, ...any) {})
}

// greeting returns the mechanism and its first message.
func greeting(t *testing.T, l *Login) string {
	t.Helper()
	_, first, err := l.SASL.Authenticate(t.Context(), "b-1.demo.kafka.eu-west-1.amazonaws.com:9098")
	if err != nil {
		t.Fatal(err)
	}
	return l.SASL.Name() + " " + string(first)
}

const (
	plaintext = "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\n"
	plainJAAS = plaintext + "sasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
	secure    = "bootstrap.servers=a:1\nsecurity.protocol=SSL\n"
)

func TestFormatsGiveTheSameLogin(t *testing.T) {
	java := "# comment\nbootstrap.servers = a:1, SASL_PLAINTEXT://b\nsecurity.protocol: SASL_PLAINTEXT \nsasl.mechanism=PLAIN\nacks=all\n" +
		"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  username='007' \\\n  password=\"p\\\\\\\\n \\\\\"#é${x};\";\n"
	for name, text := range map[string]string{
		"client.properties":  java,
		"windows.properties": "\ufeff" + strings.ReplaceAll(java, "\n", "\r\n"),
		"utf16.properties":   must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(java)),
		"latin.properties":   strings.ReplaceAll(java, "é", "\xe9"),
		"kcat.conf":          "metadata.broker.list=a:1,b\nsecurity.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=007\nsasl.password=p\\n \"#é${x};\nacks=all",
		"kafka.yaml":         "bootstrap.servers: [a:1, b]\nsecurity.protocol: SASL_PLAINTEXT\nacks: all\nsasl:\n  mechanism: PLAIN\n  username: 007\n  password: 'p\\n \"#é${x};'\n",
	} {
		l, err := directory(t.TempDir()).load(name, text)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got := fmt.Sprint(l.Brokers, l.Unused, greeting(t, l)); got != "[a:1 b:9092] [acks]PLAIN \x00007\x00p\\n \"#é${x};" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestRefusalsNameTheSettingAndNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "bootstrap.servers is not set",
		"bootstrap.server=a:1":    "did you mean bootstrap.servers",
		`bootstrap.servers="a:1"`: "is not HOST:PORT",
		"bootstrap.servers=a:1\nsasl.password=SECRET":                     "sasl.password needs security.protocol",
		secure + "ssl.crl.location=x":                                     "ssl.crl.location",
		secure + "consumer.sasl.mechanism=PLAIN":                          "consumer.sasl.mechanism",
		secure + "config.providers=file":                                  "config.providers",
		secure + "ssl.ca.location=a\nssl.ca.pem=b":                        "exclude each other",
		secure + "ssl.ca.location=absent":                                 "ssl.ca.location",
		secure + "ssl.key.pem=SECRET":                                     "ssl.key.pem",
		plaintext + "sasl.mechanism=MAGIC":                                "want one of AWS_MSK_IAM",
		plaintext + "sasl.mechanism=PLAIN\nsasl.password=SECRET":          "needs sasl.username",
		plaintext + "sasl.username=u\nSECRET":                             "line 4",
		plaintext + "sasl.mechanism=OAUTHBEARER":                          "token.endpoint.url",
		plainJAAS + "\nusername=\"u\" password=\"SECRET\";":               "end the line before it with a backslash",
		plainJAAS + `username="u" password="SECRET`:                       "after username",
		plainJAAS + `username="u" password="SECRET" user_bob="SECRET";`:   "option user_bob",
		plainJAAS + "username=u password=SECRET;\nsasl.password=SECRET2":  "differs from password",
		plainJAAS + ";\nsasl.login.callback.handler.class=com.acme.Vault": "only Java can run it",
	} {
		_, err := directory(t.TempDir()).load("client.properties", text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestMechanisms(t *testing.T) {
	d := directory(t.TempDir())
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":"%s.%s.%s"}`, id, secret, r.FormValue("scope"))
	}))
	defer issuer.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE") // the environment comes first, so no other source is asked
	t.Setenv("AWS_SECRET_ACCESS_KEY", "example")
	oauth := "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url="
	for _, c := range [][2]string{
		{"sasl.mechanism=SCRAM-SHA-256\nsasl.username=u\nsasl.password=p", "SCRAM-SHA-256 n,,n=u,"},
		{"sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=x.ScramLoginModule required username=u password=p tokenauth=true;", "tokenauth=true"},
		{oauth + issuer.URL + "\nsasl.jaas.config=x.OAuthBearerLoginModule required clientId='i' clientSecret='s' scope='k' extension_pool='p';", "Bearer i.s.k\x01pool=p"},
		{oauth + issuer.URL + "\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=i\nsasl.oauthbearer.client.secret=s\nsasl.oauthbearer.extensions=a=b", "Bearer i.s.\x01a=b"},
		{oauth + "file:" + d.write("token", []byte("stored\n")), "Bearer stored\x01"},
		{"sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=x.IAMLoginModule required;\nsasl.client.callback.handler.class=x.IAMClientCallbackHandler", "AKIDEXAMPLE/"},
	} {
		l, err := d.load("client.properties", plaintext+c[0])
		if err != nil || len(l.Unused) > 0 {
			t.Errorf("%s: %+v, %v", c[0], l, err)
		} else if got := greeting(t, l); !strings.Contains(got, c[1]) {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}

	d.write("krb5.conf", []byte(`includedir /etc/krb5.conf.d/
[libdefaults]
    dns_canonicalize_hostname = fallback
    qualify_shortname = ""
    default_realm = EXAMPLE.TEST
    default_ccache_name = KEYRING:persistent:%{uid}
`))
	keys := keytab.New()
	must(0, keys.AddEntry("shop", "EXAMPLE.TEST", "p", time.Now(), 1, 18))
	d.write("shop.keytab", must(keys.Marshal()))
	l, err := d.load("client.properties", plaintext+`sasl.jaas.config=x.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="shop.keytab" principal="shop";`)
	if err != nil || l.SASL.Name() != "GSSAPI" {
		t.Errorf("a keytab: %+v, %v", l, err)
	}
	if _, err := d.load("kcat.conf", plaintext+"sasl.mechanism=GSSAPI"); err == nil || !strings.Contains(err.Error(), "kinit") {
		t.Errorf("neither a keytab nor tickets: %v", err)
	}
}

// identity is a self-signed certificate for the host "broker".
func identity() (*x509.Certificate, *ecdsa.PrivateKey) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"broker"}, NotAfter: time.Now().Add(time.Hour)}
	return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)))), key
}

// handshake connects to a server that requires its own certificate of the client.
func handshake(t *testing.T, client *tls.Config, host string, c *x509.Certificate, key *ecdsa.PrivateKey) error {
	pool := x509.NewCertPool()
	pool.AddCert(c)
	listener := must(tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{c.Raw}, PrivateKey: key}}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: pool,
	}))
	defer listener.Close()
	client.ServerName = host
	near := tls.Client(must(net.Dial("tcp", listener.Addr().String())), client)
	defer near.Close()
	far := must(listener.Accept())
	defer far.Close()
	served := make(chan error, 1)
	go func() { served <- far.(*tls.Conn).HandshakeContext(t.Context()) }()
	if err := near.HandshakeContext(t.Context()); err != nil {
		return fmt.Errorf("the client refuses: %w", err)
	}
	return <-served
}

func TestStores(t *testing.T) {
	d := directory(t.TempDir())
	c, key := identity()
	der := must(x509.MarshalPKCS8PrivateKey(key))
	certificatePEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	d.write("ca.pem", certificatePEM)
	d.write("both.pem", append(keyPEM, certificatePEM...))
	d.write("locked.key", pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: must(pkcs8.MarshalPrivateKey(key, []byte("key"), nil))}))
	d.write("trust.p12", must(pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{c}, "store")))
	d.write("key.p12", must(pkcs12.Modern.Encode(key, c, nil, "store")))
	jks, stored := keystore.New(), keystore.Certificate{Type: "X509", Content: c.Raw}
	must(0, jks.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{Certificate: stored}))
	must(0, jks.SetPrivateKeyEntry("me", keystore.PrivateKeyEntry{PrivateKey: der, CertificateChain: []keystore.Certificate{stored}}, []byte("key")))
	var file bytes.Buffer
	must(0, jks.Store(&file, []byte("store")))
	d.write("all.jks", file.Bytes())
	jks.DeleteEntry("ca")
	file.Reset()
	must(0, jks.Store(&file, []byte("store")))
	d.write("key.jks", file.Bytes())
	continued := func(text []byte) string { return strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", " \\\n  ") }

	const files = "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\nssl.keystore.type=PEM\nssl.keystore.location=both.pem\n"
	for _, text := range []string{
		files,
		"ssl.truststore.certificates=" + continued(certificatePEM) + "\nssl.keystore.certificate.chain=" + continued(certificatePEM) + "\nssl.keystore.key=" + continued(keyPEM),
		"ssl.ca.location=ca.pem\nssl.certificate.location=ca.pem\nssl.key.location=locked.key\nssl.key.password=key",
		"ssl.truststore.location=trust.p12\nssl.truststore.password=store\nssl.keystore.location=key.p12\nssl.keystore.password=store",
		"ssl.truststore.location=all.jks\nssl.keystore.location=all.jks\nssl.keystore.password=store\nssl.key.password=key",
		"ssl.truststore.location=key.jks\nssl.keystore.location=key.jks\nssl.keystore.password=store\nssl.key.password=key",
	} {
		l, err := d.load("client.properties", secure+text)
		if err == nil {
			err = handshake(t, l.TLS, "broker", c, key)
		}
		if err != nil || len(l.Unused) > 0 {
			t.Errorf("%s: %v, %+v", text, err, l)
		}
		if wrong := strings.ReplaceAll(text, "password=", "password=x"); wrong != text {
			if _, err := d.load("client.properties", secure+wrong); err == nil || !strings.Contains(err.Error(), "password") {
				t.Errorf("%s: got %v", wrong, err)
			}
		}
	}

	checked := must(d.load("client.properties", secure+files)).TLS
	unchecked := must(d.load("client.properties", secure+files+"ssl.endpoint.identification.algorithm=")).TLS
	if handshake(t, checked, "other", c, key) == nil || handshake(t, unchecked, "other", c, key) != nil {
		t.Error("ssl.endpoint.identification.algorithm does not decide on the check of the host name")
	}
	untrusted, untrustedKey := identity()
	if err := handshake(t, unchecked, "broker", untrusted, untrustedKey); err == nil || !strings.Contains(err.Error(), "the client refuses: x509") {
		t.Errorf("an untrusted broker: got %v", err)
	}
}
