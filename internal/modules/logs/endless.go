package logs

import (
	"encoding/json"
	"time"
)

// LongestFollow is the limit of the argument follow. The flag --follow asks for it.
const LongestFollow = 24 * time.Hour

// IsEndless reports whether a call follows a log for as long as it can. Nobody waits for the result of such a call.
func IsEndless(method string, args []byte) bool {
	var in struct {
		Follow string `json:"follow"`
	}
	if method != "log.tail" && method != "log.journal" || json.Unmarshal(args, &in) != nil {
		return false
	}
	length, err := time.ParseDuration(in.Follow)
	return err == nil && length == LongestFollow
}
