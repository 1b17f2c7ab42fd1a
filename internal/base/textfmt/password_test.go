package textfmt

import "testing"

func TestWithoutPasswords_masks_the_credentials_of_a_query(t *testing.T) {
	got := WithoutPasswords("401 for url 'https://bank/pay?api_key=abc&order=7&X-Amz-Signature=def'")
	if got != "401 for url 'https://bank/pay?api_key=xxxxx&order=7&X-Amz-Signature=xxxxx'" {
		t.Error(got)
	}
}
