package phrase

// CutList says that a list shows only some of its things, such as "job". The advice tells how to get the rest.
func CutList(shown int, thing, advice string) string {
	return "the list is cut after " + Count(shown, thing) + "; " + advice
}
