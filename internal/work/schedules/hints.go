package schedules

// DescribeTakeover says how to keep a schedule whose signer is gone. With a roster nobody may sign another's steps.
func DescribeTakeover(name string, hasRoster bool) string {
	if hasRoster {
		return "to keep it, a person in the roster must repeat its dominion schedule set command; " +
			"see: dominion schedule show " + name
	}
	return "to keep it: dominion schedule sign " + name
}
