package input

// ChooseFleet returns the state directory that the environment names, or else its context.
func ChooseFleet(getenv func(string) string) (state, context string) {
	if state := getenv("DOMINION_STATE"); state != "" {
		return state, ""
	}
	return "", getenv("DOMINION_CONTEXT")
}
