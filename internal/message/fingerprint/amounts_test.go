package fingerprint

import (
	"cmp"
	"strings"
	"testing"
)

// listedGroups returns the titles that a list shows for these errors.
func listedGroups(texts []string) map[string]bool {
	var titles []string
	for _, text := range texts {
		titles = append(titles, Title(text))
	}
	joined := Join(titles)
	groups := map[string]bool{}
	for _, title := range titles {
		groups[cmp.Or(string(joined[title]), title)] = true
	}
	return groups
}

func TestID_ignores_the_amount_of_data(t *testing.T) {
	for _, c := range [][3]string{ // the second part is left out, or repeated
		{"Error: insert into t (a, b) values ($1, $2)", ", ($3, DEFAULT)", " - invalid input"},
		{"Error: select a from t where id in (?", ", ?", ") - canceled"},
		{"Error: delete from t where (a = 1)", " or (a = 2)", " - read-only"},
		{"Refused: {'a@b.example': (550, b'who')", ", 'c@d.example': (550, b'who')", "}"},
		{"cannot reserve [Line(sku='a', note=None)", ", Line(sku='b', note='x')", "]"},
		{"cannot bill Order[title=Bo O'Neil, lines=[Line[id=1, to=Bo]", ", Line[id=2, to=Al]", "]]"},
		{`cannot ship [{"id":1,"vat":7}`, `,{"id":2,"vat":null}`, "]"},
		{"negative stock {maple=-1", ", ember=-2", "}"},
		{"no price for ('a',", " 'b'", ")"},
		{"no price for 1, 2", " and 3 more", ""},
	} {
		one := c[0] + c[2] + nodeFrame
		for _, n := range []int{1, 4, 500} {
			many := c[0] + strings.Repeat(c[1], n) + c[2] + nodeFrame
			if ID(many) != ID(one) || ID(Shorten(many, 2000)) != ID(one) {
				t.Errorf("%q and %q", Title(one), Title(many))
			}
			if former := ByRules(fourthRules, many); !Selects([]string{former.ID}, Shorten(many, 2000)) {
				t.Errorf("the stored id of %q selects nothing", former.Title)
			}
		}
	}
}

func TestJoin_ignores_the_amount_of_data(t *testing.T) {
	for _, texts := range [][]string{
		{"1 line has no tax rate", "3 lines have no tax rate"},
		{"takes 0 arguments but 1 was given", "takes 0 arguments but 2 were given"},
		{"no stock for fig (need 1)", "no stock for kiwi (need 1), lime (need 2)", "no stock for plum (need 1), pear (need 2), yam (need 3)"},
	} {
		if groups := listedGroups(texts); len(groups) != 1 {
			t.Errorf("the groups are %v", groups)
		}
	}
}

func TestJoin_keeps_causes_apart_that_look_like_data(t *testing.T) {
	for _, texts := range [][]string{
		{"Expected `int`, got `str` - at `$.lines[0].qty`", "Expected `int`, got `str` - at `$.lines[0].price`"},
		{`404 Not Found: "{"id": 1, "error": "no customer"}"`, `404 Not Found: "{"id": 1, "error": "no product"}"`},
		{"HTTPConnectionPool(host='bank', port=80): Read timed out", "HTTPConnectionPool(host='mail', port=80): Read timed out"},
		{"tried twice: status 404 | status 404", "tried twice: status 404 | status 500"},
		{"insert into t values (1), (2) - too long", "insert into t values (1), (2) - out of range"},
	} {
		if groups := listedGroups(texts); len(groups) != len(texts) {
			t.Errorf("the groups are %v", groups)
		}
	}
}

func TestLine_keeps_the_order_of_a_statement(t *testing.T) {
	got := Line("Error: insert into t values ($1, $2), ($3, $4), ($5, $6), ($7, $8) - bad integer")
	if got != "Error: insert into t values (…) - bad integer" {
		t.Errorf("the line is %q", got)
	}
}
