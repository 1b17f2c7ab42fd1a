package schemaregistry

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/message/content"
)

const (
	placeAvro  = `{"type":"record","name":"shop.Place","fields":[{"name":"city","type":"string"}]}`
	orderAvro  = `{"type":"record","name":"shop.Order","fields":[{"name":"to","type":"Place"}]}`
	placeProto = `syntax = "proto3"; package shop; message Place {string city = 1;} enum State {NEW = 0; PAID = 1;}`
	orderProto = `syntax = "proto3"; package shop; import "place.proto"; import "confluent/meta.proto"; import "absent.proto";
		message Note {string text = 1;}
		message Order {Place to = 1 [(confluent.field_meta) = {doc: "x"}]; map<string, string> tags = 2; optional State state = 3; absent.Type other = 4;}`
	orderBytes = "\n\x06\n\x04Oslo\x12\x06\n\x01a\x12\x01b\x18\x01"
)

// answers ignores parameters, as Karapace does for subjects.
type answers map[string]any

func (a answers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch answer := a[r.URL.Path].(type) {
	case nil:
		http.NotFound(w, r)
	case string:
		fmt.Fprint(w, answer)
	default:
		_ = json.NewEncoder(w).Encode(answer)
	}
}

func serve(t *testing.T, h http.Handler) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

func open(t *testing.T, url string) *Client {
	t.Helper()
	c, err := New(url)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantDecoded(t *testing.T, url, body string, headers map[string]any, parts ...string) {
	t.Helper()
	got := content.Decode(&broker.Message{Body: []byte(body), Headers: headers, Formats: content.WithRegistry(nil, open(t, url))})
	for _, part := range parts {
		if got.Problem != nil || !strings.Contains(string(got.Text), part) {
			t.Errorf("%s: %q reads as %q (%v), without %s", url, body, got.Text, got.Problem, part)
		}
	}
}

func wantLookup(t *testing.T, c *Client, problem string) {
	t.Helper()
	_, _, _, err := c.Schema(t.Context(), "id", "1")
	if text := fmt.Sprint(err); (err == nil) != (problem == "") || !strings.Contains(text, problem) || strings.Contains(text, "s3cret") {
		t.Errorf("%s: got %v, want %q", c.url, err, problem)
	}
}

func TestProtobuf_is_read_from_source_with_imports_and_maps(t *testing.T) {
	url := serve(t, answers{
		"/schemas/ids/1":             answers{"schemaType": "PROTOBUF", "schema": orderProto, "references": []answers{{"name": "place.proto", "subject": "place", "version": 2}}},
		"/subjects/place/versions/2": answers{"schemaType": "PROTOBUF", "schema": placeProto},
	})
	wantDecoded(t, url, "\x00\x00\x00\x00\x01\x02\x02"+orderBytes, nil, `"to":{"city":"Oslo"}`, `"tags":{"a":"b"}`, `"state":"PAID"`)
}

func TestApicurio_tells_global_ids_from_content_ids(t *testing.T) {
	all := answers{}
	for base, suffix := range map[string]string{"/apis/registry/v2": "", "/apis/registry/v3": "/content"} {
		all[base+"/ids/globalIds/7"] = orderAvro
		all[base+"/ids/globalIds/7/references"] = `[{"name":"shop.Place","artifactId":"avro","version":"1"}]`
		all[base+"/groups/default/artifacts/avro/versions/1"+suffix] = placeAvro
		all[base+"/ids/contentIds/7"] = orderProto
		all[base+"/ids/contentIds/7/references"] = `[{"name":"place.proto","groupId":"shop","artifactId":"proto","version":"1"}]`
		all[base+"/groups/shop/artifacts/proto/versions/1"+suffix] = placeProto
	}
	url := serve(t, all) + "/apis/"
	const long, short, ref = "\x00\x00\x00\x00\x00\x00\x00\x07", "\x00\x00\x00\x07", "\x07\n\x05Order"
	for _, c := range []struct {
		path, body string
		headers    map[string]any
	}{
		{"registry/v2", "\x00" + long + "\x08Oslo", nil},
		{"ccompat/v7/", "\x00" + long + "\x08Oslo", nil},
		{"registry/v2?apicurio_id=contentId", "\x00" + long + ref + orderBytes, nil},
		{"registry/v3", "\x00" + short + ref + orderBytes, nil},
		{"registry/v3", "\x00" + short + "\x02\x02" + ref + orderBytes, nil},
		{"registry/v3?apicurio_id=globalId", "\x00" + short + "\x08Oslo", nil},
		{"registry/v3", "\x08Oslo", map[string]any{"apicurio.value.globalId": []byte(long)}},
		{"registry/v2", orderBytes, map[string]any{"apicurio.value.contentId": long, "apicurio.value.msgType": "com.shop.Protos$Order"}},
	} {
		wantDecoded(t, url+c.path, c.body, c.headers, `"to":{"city":"Oslo"}`)
	}
}

// guarded wants an Authorization header, and repeats a wrong one.
func guarded(authorization func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization") + r.Header.Get("target-sr-cluster"); got != authorization() {
			http.Error(w, got, http.StatusUnauthorized)
			return
		}
		_ = json.NewEncoder(w).Encode(answers{"schema": placeAvro})
	}
}

// serveTLS returns a server's URL, and a file with its certificate and key.
func serveTLS(t *testing.T, h http.Handler, clients tls.ClientAuthType) (url, file string) {
	server := httptest.NewUnstartedServer(h)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{ClientAuth: clients}
	server.StartTLS()
	t.Cleanup(server.Close)
	key, _ := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file = filepath.Join(t.TempDir(), "both.pem")
	if err := os.WriteFile(file, both, 0o600); err != nil {
		t.Fatal(err)
	}
	return server.URL, file
}

func withLogin(url, login string) string { return strings.Replace(url, "//", "//"+login+"@", 1) }

func TestLogin_with_a_private_CA_and_a_client_certificate(t *testing.T) {
	url, file := serveTLS(t, guarded(func() string { return "" }), tls.RequireAnyClientCert)
	wantLookup(t, open(t, url), "add ?cacertfile=")
	wantLookup(t, open(t, url+"?cacertfile="+file), "no answer")
	wantLookup(t, open(t, url+"?cacertfile="+file+"&certfile="+file), "")
}

func TestLogin_follows_a_token_that_rotates(t *testing.T) {
	url := serve(t, guarded(func() string { return "Bearer new" }))
	c := open(t, withLogin(url, ":s3cret"))
	wantLookup(t, c, "status 401")
	rotation.Track(c.url, func() (string, error) { return withLogin(url, ":new"), nil })
	wantLookup(t, c, "")
}

func TestLogin_keeps_an_issuers_token_until_it_is_refused(t *testing.T) {
	var issued, revoked atomic.Int32
	issuer, file := serveTLS(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, _, _ := r.BasicAuth(); id != "app" || r.FormValue("scope") != "read" {
			http.Error(w, "s3cret", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":"t%d","expires_in":3600}`, issued.Add(1))
	}), tls.NoClientCert)
	url, _ := serveTLS(t, guarded(func() string { return fmt.Sprintf("Bearer t%dlsrc-1", revoked.Load()+1) }), tls.NoClientCert)
	url += "?oauth_scope=read&oauth_extensions=logicalCluster=lsrc-1&cacertfile=" + file + "&oauth_token_url=" + issuer
	wantLookup(t, open(t, withLogin(url, "other:s3cret")), "gives no token: status 400")
	c := open(t, withLogin(url, "app:s3cret"))
	wantLookup(t, c, "")
	wantLookup(t, c, "")
	revoked.Add(1)
	wantLookup(t, c, "status 401")
	wantLookup(t, c, "")
}

func TestSchema_refuses_unusable_answers(t *testing.T) {
	for problem, answer := range map[string]any{
		"cannot be read":          "<html>s3cret",
		"larger than 1 MiB":       answers{"schema": strings.Repeat(" ", maxAnswerBytes)},
		"no protobuf schema":      answers{"schemaType": "PROTOBUF", "schema": "message {"},
		`reference "a": status 4`: answers{"schema": orderAvro, "references": []answers{{"name": "a", "subject": "a", "version": 1}}},
	} {
		wantLookup(t, open(t, serve(t, answers{"/schemas/ids/1": answer})), problem)
	}
}

func TestNew_refuses_a_wrong_URL_without_showing_it(t *testing.T) {
	for _, url := range []string{
		"key:s3cret@host", "https://host?s3cret", "http://host?cacertfile=ca.pem", "https://host?cacertfile=absent.pem", "https://host?oauth_scope=a",
		"https://a:s3cret@host?oauth_token_url=http://issuer", "https://host?oauth_token_url=https://issuer", "https://host?oauth_extensions=s3cret",
		"https://host?apicurio_id=globalId", "https://host/apis/registry/v3?apicurio_id=s3cret",
	} {
		if _, err := New(url); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func FuzzProtobufSource(f *testing.F) {
	f.Add(orderProto)
	f.Fuzz(func(t *testing.T, source string) {
		described, _, err := toDescriptors(source, map[string]string{})
		if _, again := parseProtobuf(rootName, described); err == nil && again != nil {
			t.Errorf("its descriptor cannot be read: %v", again)
		}
	})
}
