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
		`{"password": «471108»}`,
		`{"api_key": «sk9fQ2xLmZ7»}`,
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
		"Authorization: basic «YTpiY2RlZg==»", "authorization=bearer «abc»", "{b'authorization': b'basic «YTpi»'}",
		"map[Authorization:[Token «abc»]]",
		"postgres://shop:«a1»@db/shop",
		"GET https://bank/pay?api_key=«abc»&order=7",
		"dial shop:«a1»@tcp(db:3306)/shop",
		"expired: «eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2ln»",
		"token=«sk9fQ2xLmZ7» was refused, since «sk9fQ2xLmZ7» has expired",
		"postgres://postgres:«postgres»@db/postgres",
		"İstanbul password=«gizli»",
		`{"dsn":"mysql:\/\/root:«a\/b»@db\/x"}`, `"{\"dsn\":\"mysql:\\\/\\\/root:«abc»@db\"}"`, `https:\u002F\u002Fu:«abc»\u0040h`,
		"postgresql+psycopg://app:«Zq12/LEAK#lll»@db:5432/x refused", "amqp://app:«a?b»@mq", "db://u:«p»@db/x?user=ada@b", "redis://:«/a#b»@cache", "https://u:«a/b@c»@h/ada@example.org",
		"postgres://app:«12/ab»@db:5432/x", "http://a:80/x,postgres://u:«p/q»@db",
		`parse "postgres://app:«Zq12/ab»@db": invalid port ":«Zq12»" after host`,
		"OperationalError: postgresql+//app:«Zq12»/ refused", "jdbc://app:«hunter»/",
		"/cb?next=https%3A%2F%2Fu%3A«abc»%40h%2F%3Ftoken%3D«def»&order=7", "?a=https%253A%252F%252Fu%253A«abc»%2540h",
		"['curl', '-u', 'bob:«a b»', '--password', '«SECRET»'] returned 22", `[\"login\",\"--api-key\",\"«abc»\"]`,
		"login --password «SECRET» --host db", "[login --client-secret «abc»]", `login --password "«a b»"`, "curl --user=bob:«abc» -f",
		"map[Accept:[a=b] Cookie:[sid=«abc»; b=«d»]] order=7", "Cookie: b=«abc»; id=«d==» order=7", "{'Cookie': 'sid=«abc»', 'q': 'a=b'}",
		"map[Set-Cookie:[sid=«abc»; Path=/; HttpOnly id=«d»]]", "'set-cookie': [ 'sid=«abc»; Max-Age=9', 'id=«d»' ]",
		"https://«ghp_SECRET»@github.com/acme/x.git", "https://«9f86d081884c7d659a2feaa0c55ad015»@sentry.io/7", "https://«glpat-abc»:«x»@gitlab.com",
		`<wsse:Password Type="PasswordText">«a b»</wsse:Password>`, "<Password>«abc»<", "<dbPassword><![CDATA[«abc»]]></dbPassword>", `\u003cPassword\u003e«abc»\u003c/Password\u003e`,
		"https://hooks.slack.com/services/T000/B000/«abc» failed", "(host='hooks.slack.com'): url: /services/T000/B000/«abc»",
		"https://api.telegram.org/bot123:«AAb-c»/sendMessage",
		"{'password': ['«abc»'], 'token': [b'«abcdef»']}", `{"X-Api-Key":["«abc»"]}`, "{ password: [ '«abc»' ] }", "[password] => «hunter»",
		"[(b'host', b'shop'), (b'x-api-key', b'«a1b2c3d4»')]", `[["password","«hunter22»"]]`,
		"{ user: 'a', pass: '«abc»' }", "DB_PASS=«hunter» app", "jdbc:oracle:thin:scott/«tiger»@db:1521", "postgres://u:«p@a#x/y»@db/shop",
		`invalid token "«a1b2c3d4e5»"`, "token «a1b2c3d4e5» has expired", "Incorrect API key provided: «sk-a1b2c3».", "the password '«hunter22»' is wrong",
		"refused «sk-proj-a1b2c3d4e5f6g7h8i9j0k1»", "«ghp_a1b2c3d4e5f6g7h8i9j0» and «xoxb-1234567890-a1b2c3d4e5» are revoked",
		"1 validation error for User\nlogin.password\n  String is too short [type=string_too_short, input_value='«a b»', input_type=str]",
	} {
		var want strings.Builder
		for part := range strings.SplitSeq(marked, "«") {
			if _, after, has := strings.Cut(part, "»"); has {
				part = credentialMask + after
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
		`Post "https://auth.example.com/oauth/token": context deadline exceeded`,
		`Get "https://users.example.com/reset-password": net/http: TLS handshake timeout`,
		`sql: Scan error on column index 3, name "refresh_token": converting NULL to string is unsupported`,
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
		"http://localhost:4873/@scope/pkg", "https://registry.npmjs.org/@scope%2fpkg", "https://shop:8443?to=ada@example.org", "http://shop:80#ada@example.org",
		`http:\/\/shop:8080\/users\/ada@example.org`, "?next=https%3A%2F%2Fshop%3A8443%2Fada%40example.org%3Fpage%3D2", "100% of 5%2",
		"http://[::1]:8080/ada@example.org", "http://shop:${PORT}/ada@example.org", "http://shop:undefined/@me/a@b", "file://C:/Users/ada@example.org",
		"postgres://db:5432/x?user=ada@db:5432", "oci://registry:5000/app@sha256:12ab", "http://metrics:9090/targets/app@db:5432",
		"mailto:ada@example.org", "git@github.com:acme/x.git", "ssh://git@host:22/x.git", "ssh://git@github.com:acme/x.git@v1",
		"https://ada@example.org/x", "sftp://deploy-user-2024-production@host", "refused by //db:5432/ and //#.shop:#/", "//go:embed a/b", "http://shop:abc/",
		"--password is required", "usage: login [--password PASSWORD] --token <token>", "--password --host db", "--password-file /run/pw", "psql --no-password shop",
		"unknown flag '--password' given", "--page-token CiAKGjBp", "--key orders.created", "docker run -u 1000:1000 app", "curl -u bob https://shop", "reset-password failed",
		"no cookie, user=7", "invalid cookie: too long", "map[Cookie:[]] order=7", "cookie_count=3",
		"login <password> or <token>", `<Password nil="true"/>text</a>`, "<PasswordPolicy>strict</PasswordPolicy>", "<HasPassword>true</HasPassword>", "<Password> </Password>",
		"https://shop/services/TAX/BILLING/rates", "https://hooks.slack.com/services/", "api.telegram.org via http://bot1:8080/",
		"missing ('password', 'email')", "['token', 'address_line1']", `{"password": ["Required"]}`, "{'password': ['Missing data for required field.']}",
		"pass=3 fail=0", "bypass='always'", "--- PASS: TestOrder1", "boarding_pass=AB12345", "first pass: order1234",
		`secret "db-creds-v2" not found`, "token oauth2 failed", "token 550e8400-e29b-41d4-a716-446655440000", "password sha256_password is unknown",
		"task-a1b2c3d4e5f6g7h8i9j0k1", "jdbc:oracle:thin:@db:1521/shop", "amount\n  Not a number [type=int_parsing, input_value='abc', input_type=str]",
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

func TestWithoutURLPasswords_masks_only_URLs(t *testing.T) {
	got := WithoutURLPasswords(`{"a":"https:\/\/u:abc@h","b":"https://ghp_abc@h","c":"db://u:a/b@h","token":"a1b2c3d4"}`)
	if got != `{"a":"https:\/\/u:xxxxx@h","b":"https://xxxxx@h","c":"db://u:xxxxx@h","token":"a1b2c3d4"}` {
		t.Error(got)
	}
}

func FuzzFindCredentials(f *testing.F) {
	f.Add(`password="a\`)
	f.Add(`curl -u a:b --token 'c' Cookie:[d=e] <secret>f</ g:\/\/h:i/j%40k \u00 %4`)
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
