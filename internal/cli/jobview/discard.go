package jobview

import "dominion/client"

// releaseResults ends the wait for View.Discard. It shows the results that were held back, unless they are discarded.
// failure is the error that has ended the job's events, or nil.
func (v *View) releaseResults(job *client.Job, failure error) (isDiscarded bool, _ error) {
	discard, results := v.Discard, v.held
	v.Discard, v.held = nil, nil
	if discard == nil {
		return false, failure
	}
	if failure != nil && !job.Accepted() || failure == nil && discard(results) {
		return true, failure
	}

	for _, g := range results {
		if err := v.event(job, g); err != nil {
			return false, err
		}
	}
	return false, failure
}
