package where_test

import (
	"fmt"
	"slices"
	"testing"

	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
)

func TestEveryWayToJudgeAgreesOnLabels(t *testing.T) {
	labels := map[string]label.Set{"a": {"env": "prod"}, "b": {"env": "prod", "gpu": "1"}, "c": {"env": "test"}}
	names := []string{"a", "b", "c", "d"}
	for text, want := range map[string]string{
		`labels.env == "prod"`:                 "[a b] [env env=prod] false",
		`"prod" != labels["env"]`:              "[c] [env env=prod] false",
		`labels.env in ["x", "test"]`:          "[c] [env env=x env=test] false",
		`!has(labels.gpu)`:                     "[a c d] [gpu] false",
		`"env" in labels && name != "a"`:       "[b c] [env] false",
		`labels.exists(k, k.startsWith("gp"))`: "[b] [] true",
	} {
		e, err := where.New(nil).Compile(text)
		if err != nil {
			t.Fatal(err)
		}
		fit := e.SelectByLabels(names, func(name string) label.Set { return labels[name] })
		if uses, all := e.Labels(); fmt.Sprint(fit, uses, all) != want {
			t.Errorf("%s: machines, labels and all are %v %v %t; want %s", text, fit, uses, all, want)
		}
		for _, name := range names {
			m := where.Machine{Name: name, Labels: labels[name]}
			if got, _, err := e.Judge(t.Context(), m); err != nil || got != slices.Contains(fit, name) {
				t.Errorf("%s: Judge says %t, %v of %s", text, got, err, name)
			}
		}
	}
}
