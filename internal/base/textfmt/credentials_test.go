package textfmt

import (
	"slices"
	"strings"
	"testing"
)

func TestWithoutCredentials_masks(t *testing.T) {
	for _, marked := range []string{ // a credential stands between « and »
		"host=db password=«a1» user=shop",
		"host=db password = '«a b»' user=shop",
		"Server=db;Pwd=«a1»;Uid=shop",
		"PGPASSWORD=«p&s)s,!» psql",
		"Config(user=shop,password=«hunter»,port=5432)",
		"user=shop&password=«hunter»&order=7",
		"{'user': 'shop', 'password': '«correct horse»'}",
		`{"client_secret":"«a\"b»","order":7}`,
		`{\"api_key\": \"«abc»\"}`,
		`{:password=>"«abc»"}`,
		`cut at {"password": "«abc»`,
		"{User:shop Password:«hunter»}",
		"map[X-Api-Key:[«abcdef»]]",
		"login failed, password: «hunter2»",
		"Invalid API key: «sk_live_4eC39Hq»",
		"refused (token=«topsecret»)",
		"invalid token: «sk9fQ2xLmZ7»",
		"AWS_SECRET_ACCESS_KEY=«wJalr/K7MDENG»",
		"401 with Authorization: Bearer «a.b-c»",
		"login refused for Bearer «sk9fQ2xLmZ7»",
		"sent Bearer «supersecret», got 401",
		"{'Authorization': 'Basic «YTpi»'}",
		"map[Authorization:[Token «abc»]]",
		"postgres://shop:«a1»@db/shop",
		"GET https://bank/pay?api_key=«abc»&order=7",
		"dial shop:«a1»@tcp(db:3306)/shop",
		"expired: «eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2ln»",
		"token=«sk9fQ2xLmZ7» was refused, since «sk9fQ2xLmZ7» has expired",
		"postgres://postgres:«postgres»@db/postgres",
		"İstanbul password=«gizli»",
	} {
		var want strings.Builder
		for part := range strings.SplitSeq(marked, "«") {
			if _, after, has := strings.Cut(part, "»"); has {
				part = CredentialMask + after
			}
			want.WriteString(part)
		}
		got := WithoutCredentials(strings.NewReplacer("«", "", "»", "").Replace(marked))
		if got != want.String() || len(FindCredentials(got)) > 0 {
			t.Errorf("%s\nbecomes %s, which has %v", marked, got, FindCredentials(got))
		}
	}
}

func TestWithoutCredentials_leaves_ordinary_text(t *testing.T) {
	for _, text := range []string{
		"order ORD-2026-00017 of 550e8400-e29b-41d4-a716-446655440000 has sha256=9f86d081884c7d659a2feaa0c55ad015",
		`password authentication failed for user "shop"`,
		"SyntaxError: Unexpected token } in JSON at position 14",
		"Unexpected token: 'function1'", "Unrecognized token 'abc123def': was expecting", "parse error: token=EOF line=3",
		"invalid token: expired", "bad token: 'function'", "JsonToken::START_OBJECT1", "if token == expected1:",
		"next_page_token=CiAKGjBpNDd2", "IdempotencyToken: 550e8400-e29b", "max_token=4096", "tokens=123456",
		"password: must have 8 characters", `{"password": ["is too short"]}`, `{"password":"is required"}`, `{"password":null,"has_secret":true}`,
		"    token = request.headers['x']", "    password = load(name)", "UPDATE users SET password = $1, token=? WHERE id=7",
		"open /etc/passwd: permission denied", "PWD=/srv/app", "at app/reset_password:42",
		"arn:aws:secretsmanager:eu-west-1:123456789012:secret:db-AbC123", `secret "db-creds" not found`,
		"Bearer token is missing", `WWW-Authenticate: Bearer realm="shop"`, "a bearer certificate", "Authorization: Bearer undefined",
		"authorization=AUTH12345678 was declined", "authorization token expired", "Basic validation failed",
		"duplicate key=ORD-1234567", "routing_key: orders.v2.created", "http://shop:8080,ada@example.org", "https://shop:8443/users/ada@example.org",
		"password=# for Bearer #", "password=(hidden)", "password=***", "password=",
	} {
		if got := WithoutCredentials(text); got != text {
			t.Errorf("%s\nbecomes %s", text, got)
		}
	}
}

func TestWithoutCredentials_masks_the_value_of_a_known_header(t *testing.T) {
	known := slices.Concat(CredentialsOfHeader("Bearer opensesame"), CredentialsOfHeader("session=a1b2c3d4; theme=dark"))
	if got := WithoutCredentials("the session a1b2c3d4 is dark, and opensesame no Bearer", known...); got != "the session xxxxx is dark, and xxxxx no Bearer" {
		t.Error(got)
	}
}

func FuzzFindCredentials(f *testing.F) {
	f.Add(`password="a\`)
	f.Add("a://b:c@d?token=e Bearer f1g2h3i4 \xff secret:[")
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range FindCredentials(text) {
			if s.Start >= s.End || s.End > len(text) {
				t.Fatal(s)
			}
		}
	})
}

func BenchmarkFindCredentials(b *testing.B) {
	text := "KeyError: no key for the token 7\n" + strings.Repeat("  at shop.Keys.call(Keys.java:1)\n", 50)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		FindCredentials(text)
	}
}
