package phrase

// LeftOutOfRerun names the machines that a rerun leaves out after a restore, and says how to include them.
func LeftOutOfRerun(names []string) string {
	return "skipping " + FoldedNames(names) + ", where the job may have run before the overlord was restored; " +
		"check those machines, and add --include-unknown only if it is safe to run the job again"
}
