package label_test

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/machine/label"
)

func TestBadLabelsAreRefusedWithTheirReason(t *testing.T) {
	var many []string
	for i := range label.PerMachine + 1 {
		many = append(many, fmt.Sprintf("k%d=v", i))
	}
	longest := strings.Repeat("k", label.MaxKey) + "=" + strings.Repeat("v", label.MaxValue)
	for words, want := range map[string]string{
		"rack": "use KEY=VALUE", "=a": "is not a valid label key", "1st=a": "begin with a letter",
		"in=a":    "reserved word in conditions",
		"a=1|a=2": "two values", "a= b": "with a space", "a=b\nc": "invisible", "a=\u202eb": "invisible",
		"a=\xff":      "UTF-8",
		"k" + longest: "64 bytes", longest + "v": "256 bytes", strings.Join(many, "|"): "too many labels: 65",
	} {
		if _, err := label.Parse(strings.Split(words, "|")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.40q) = %v; want %q", words, err, want)
		}
	}
	if _, err := label.Parse(append(many[2:], longest)); err != nil {
		t.Errorf("labels at the limits: %v", err)
	}
}
