package where

import (
	"testing"

	"dominion/module"
)

func TestOnlyARequiredLabelOrGroupIsNoExclusion(t *testing.T) {
	language := New([]module.Field{{Name: "os", Type: "string"}})
	for text, want := range map[string]bool{
		`labels.env == "prod"`:                          false,
		`labels["env"] in ["a", "b"] && "db" in groups`: false,
		`has(labels.env) || facts.os != "debian"`:       false,
		`labels.env.startsWith("p")`:                    false,
		`labels.env != "prod"`:                          true,
		`!has(labels.env)`:                              true,
		`!("db" in groups)`:                             true,
		`(labels.env == "prod") == false`:               true,
		`"db" in groups ? false : true`:                 true,
		`size(groups) == 0`:                             true,
	} {
		e, err := language.Compile(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := e.HasExclusion(); got != want {
			t.Errorf("HasExclusion(%s) = %t; want %t", text, got, want)
		}
	}
}
