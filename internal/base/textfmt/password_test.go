package textfmt

import "testing"

func TestWithoutPasswords_masks_the_credentials_of_a_query(t *testing.T) {
	got := WithoutPasswords("401 for url 'https://bank/pay?api_key=abc&order=7&X-Amz-Signature=def'")
	if got != "401 for url 'https://bank/pay?api_key=xxxxx&order=7&X-Amz-Signature=xxxxx'" {
		t.Error(got)
	}
}

func TestWithoutCredentials(t *testing.T) {
	for text, want := range map[string]string{
		"host=db password=a1 user=shop":                  "host=db password=xxxxx user=shop",
		"host=db password = 'a b' user=shop":             "host=db password = xxxxx user=shop",
		"Server=db;Pwd=a1;Uid=shop":                      "Server=db;Pwd=xxxxx;Uid=shop",
		"{'user': 'shop', 'password': 'a1'}":             "{'user': 'shop', 'password': xxxxx}",
		"401 with Authorization: Bearer a.b-c":           "401 with Authorization: Bearer xxxxx",
		"{'Authorization': 'Basic YTpi'}":                "{'Authorization': 'Basic xxxxx'}",
		"postgres://shop:a1@db/shop":                     "postgres://shop:xxxxx@db/shop",
		`password authentication failed for user "shop"`: `password authentication failed for user "shop"`,
	} {
		if got := WithoutCredentials(text); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
