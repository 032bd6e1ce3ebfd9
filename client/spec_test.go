package client

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
)

// fillFields gives each exported field of a struct a value, if it is a number, a text, a flag, bytes or a pointer.
func fillFields(pointer any) {
	for f, v := range reflect.ValueOf(pointer).Elem().Fields() {
		switch {
		case !f.IsExported():
		case v.CanInt():
			v.SetInt(1)
		case v.CanUint():
			v.SetUint(1)
		case v.Kind() == reflect.String, f.Type == reflect.TypeFor[[]byte]():
			v.Set(reflect.ValueOf("x").Convert(f.Type))
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(f.Type.Elem()))
		}
	}
}

// emptyFields returns the names of a struct's exported fields that have no value.
func emptyFields(pointer any) (names []string) {
	for f, v := range reflect.ValueOf(pointer).Elem().Fields() {
		if f.IsExported() && v.IsZero() {
			names = append(names, f.Name)
		}
	}
	return names
}

func TestOptionsReachEveryFieldOfTheRequest(t *testing.T) {
	t.Parallel()
	var opt Options
	fillFields(&opt)
	setByCall := strings.Fields("Order Signature OperatorCert Salt Args Names Unknown TimeoutMs Target Map Evidence LeftOut " +
		"Continues")
	if got := emptyFields(opt.newCallRequest()); !slices.Equal(got, setByCall) {
		t.Errorf("the options leave %v empty; want only %v", got, setByCall)
	}
}

func TestSummaryReachesEveryFieldOfJobInfo(t *testing.T) {
	t.Parallel()
	summary := new(apipb.Job)
	fillFields(summary)
	summary.Job, summary.Counts.Targeted = call.NewJobID(time.Now()).String(), 1
	summary.Reruns = []string{summary.Job}
	summary.Checks = []*apipb.ResultGroup{{Names: "m1"}}
	info, err := jobInfoOf(summary)
	if empty := emptyFields(&info); err != nil || len(empty) > 0 {
		t.Errorf("jobInfoOf leaves %v empty, with the error %v", empty, err)
	}
}
