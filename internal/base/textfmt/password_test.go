package textfmt

import "testing"

func TestWithoutPasswords_masks_the_credentials_of_a_query(t *testing.T) {
	got := WithoutPasswords("401 for url 'https://bank/pay?api_key=abc&order=7&X-Amz-Signature=def'")
	if got != "401 for url 'https://bank/pay?api_key=xxxxx&order=7&X-Amz-Signature=xxxxx'" {
		t.Error(got)
	}
}

func TestWithoutPasswords_keeps_the_text_that_released_groups_have(t *testing.T) {
	const text = "host=db password=hunter2, sent Bearer sk9fQ2xLmZ7"
	if got := WithoutPasswords(text); got != text {
		t.Error(got)
	}
}

func TestIsURLWithPassword(t *testing.T) {
	for word, want := range map[string]bool{
		"amqp://svc:pw@host/": true, "redis://:p/w x@host": true, "postgres://db/shop?password=pw": true,
		"orders": false, "amqp://svc@host:5672/": false, "https://sqs.eu-west-1.amazonaws.com/1/orders": false,
		"https://host:8443/users/ada": false, "error:amqp://svc:pw@host": false, "<1@mail.example>": false,
	} {
		if IsURLWithPassword(word) != want {
			t.Errorf("%s: want %v", word, want)
		}
	}
}
