package target

import "strings"

// Contains reports whether a list written by Fold contains name, without expanding the list.
func Contains(folded, name string) bool {
	start, inside := 0, false
	for i := range len(folded) {
		switch c := folded[i]; {
		case c == '[' || c == ']':
			inside = c == '['
		case c == ',' && !inside:
			if itemHas(folded[start:i], name) {
				return true
			}
			start = i + 1
		}
	}
	return itemHas(folded[start:], name)
}

// itemHas is Contains for one item, such as r[1-3]n[01-20]. Fold puts whole numbers in brackets.
func itemHas(item, name string) bool {
	for {
		prefix, rest, ranged := strings.Cut(item, "[")
		if !ranged {
			return item == name
		}
		tail, ok := strings.CutPrefix(name, prefix)
		if !ok {
			return false
		}
		var ranges string
		ranges, item, _ = strings.Cut(rest, "]")
		name = strings.TrimLeft(tail, "0123456789")
		if number := tail[:len(tail)-len(name)]; number == "" || !rangesHave(ranges, number) {
			return false
		}
	}
}

func rangesHave(ranges, number string) bool {
	atMost := func(a, b string) bool { return len(a) < len(b) || len(a) == len(b) && a <= b }
	for r := range strings.SplitSeq(ranges, ",") {
		first, last, wide := strings.Cut(r, "-")
		if first == number || wide && atMost(first, number) && atMost(number, last) && (number[0] != '0' || len(number) == len(first)) {
			return true
		}
	}
	return false
}
