package pace

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// HTTP headers of a paced upload.
const (
	// OfferHeader is "1" in the answers of an overlord that reports arrivals, and in a request that wants the reports.
	OfferHeader = "Dominion-Paced"
	// ArrivalHeader carries a report in an answer with the status 102.
	ArrivalHeader = "Dominion-Arrival"
)

// ErrMalformed marks a text that is no report.
var ErrMalformed = errors.New("malformed acknowledgement of received data")

// FormatArrival returns the value of ArrivalHeader: the bytes read so far, and a steady clock in microseconds.
func FormatArrival(offset int64, clock time.Duration) string {
	return strconv.FormatInt(offset, 10) + " " + strconv.FormatInt(clock.Microseconds(), 10)
}

// ParseArrival reads the result of FormatArrival. Its errors wrap ErrMalformed.
func ParseArrival(text string) (offset int64, clock time.Duration, err error) {
	first, second, _ := strings.Cut(text, " ")
	bytes, errBytes := strconv.ParseUint(first, 10, 63)
	micros, errMicros := strconv.ParseUint(second, 10, 52)
	if errBytes != nil || errMicros != nil {
		return 0, 0, fmt.Errorf("%w: %.50q", ErrMalformed, text)
	}
	return int64(bytes), time.Duration(micros) * time.Microsecond, nil
}
