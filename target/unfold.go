package target

// Unfold is the inverse of Fold. Unlike Expand, it takes the empty string for no names.
func Unfold(folded string) ([]string, error) {
	if folded == "" {
		return nil, nil
	}
	return Expand(folded)
}
