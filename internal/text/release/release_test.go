package release

import "testing"

func TestOnlyVersionsKnownToBeOldAreUnsupported(t *testing.T) {
	tests := []struct {
		version                string
		isUnsupported, isKnown bool
	}{
		{"0.1.0", true, true},
		{"v0.3.0", true, true},
		{"0.2.0+370.g77fadbc", true, true},
		{"0.4.0+287.gd490443", true, true},
		{"0.5.0", true, true},
		{"0.5.0+100.g1a2b3c4", true, true},
		{"ae6d57e", true, true},
		{"d4904436", true, true},
		{"devel-77fadbc01234", true, true},
		{"0.5.0+373.g4938506", true, true},
		{"0.5.0+0", true, true},
		{"4938506c", true, true},
		{"0.6.0", true, true},
		{"0.6.0+15.g1a2b3c4", true, true},
		{"0.6.0+300.g9862f20", false, true},
		{"0.6.0+0.g9862f20.dirty", false, true},
		{"9862f20e", false, true},
		{"0.7.0", false, true},
		{"0.7.0+0", false, true},
		{"0.7.0+15.g77fadbc", false, true},
		{"0.10.0", false, true},
		{"1.0.0~rc1", false, true},
		{"0.6.0+0", false, false},
		{"v0.0.0-20270105050000-1a2b3c4d5e6f", false, false},
		{"1a2b3c4", false, false},
		{"devel", false, false},
		{"", false, false},
	}
	for _, test := range tests {
		if got := IsUnsupported(test.version); got != test.isUnsupported {
			t.Errorf("IsUnsupported(%q) = %t; want %t", test.version, got, test.isUnsupported)
		}
		if got := IsKnown(test.version); got != test.isKnown {
			t.Errorf("IsKnown(%q) = %t; want %t", test.version, got, test.isKnown)
		}
	}
}
