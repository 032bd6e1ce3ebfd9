package bmc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// resource has the properties that the driver reads, of whatever a BMC answers.
type resource struct {
	ID string `json:"@odata.id"`

	// These belong to a collection.
	Members []struct {
		ID string `json:"@odata.id"`
	}
	Count    int    `json:"Members@odata.count"`
	NextLink string `json:"Members@odata.nextLink"`

	// These belong to a system.
	Name, HostName, Model, SerialNumber, UUID, PowerState string

	Status  struct{ State string }
	Actions struct {
		Reset *resetAction `json:"#ComputerSystem.Reset"`
	}

	// These belong to an ActionInfo.
	Parameters []struct {
		Name            string
		AllowableValues []string
	}

	// These belong to a task.
	TaskState, TaskStatus, TaskMonitor string
	Messages                           []message

	// These belong to an error.
	Details []message `json:"@Message.ExtendedInfo"`
	Error   struct {
		Code    string    `json:"code"`
		Message string    `json:"message"`
		Details []message `json:"@Message.ExtendedInfo"`
	} `json:"error"`
}

type resetAction struct {
	Target string   `json:"target"`
	Types  []string `json:"ResetType@Redfish.AllowableValues"`
	Info   string   `json:"@Redfish.ActionInfo"`
}

type message struct {
	ID       string `json:"MessageId"`
	Message  string
	Severity string
}

// errAnswer is wrapped by every error of parseResource.
var errAnswer = errors.New("the BMC's response is not valid Redfish")

// parseResource decodes an answer. The paths of the members and of the reset action are below the root of Redfish.
// Other links are unchecked. A property of a wrong type is left empty, as firmware has many of those.
func parseResource(b []byte) (resource, error) {
	var r resource
	if len(b) > maxAnswer {
		return resource{}, fmt.Errorf("%w: the response is larger than %d bytes", errAnswer, maxAnswer)
	}
	if err := json.Unmarshal(b, &r); err != nil {
		if _, ok := errors.AsType[*json.UnmarshalTypeError](err); !ok {
			return resource{}, errAnswer
		}
	}
	ok := r.reset().Target == "" || isResource(r.reset().Target)
	for _, m := range r.Members {
		ok = ok && isResource(m.ID)
	}
	if !ok {
		return resource{}, fmt.Errorf("%w: a link points outside %s", errAnswer, serviceRoot)
	}
	return r, nil
}

// reset returns a system's reset action, or an empty one.
func (r resource) reset() resetAction { return *cmp.Or(r.Actions.Reset, &resetAction{}) }

// reason returns the BMC's own words about an error or a task, unchecked. Some BMCs give only the id of a message.
func (r resource) reason() string {
	const most = 8
	var bad, harmless []string
	for _, m := range slices.Concat(r.Error.Details, r.Details, r.Messages) {
		list := &bad
		if m.Severity == "OK" { // such as "The task has started"
			list = &harmless
		}
		if text := cmp.Or(m.Message, m.ID); text != "" && len(*list) < most && !slices.Contains(*list, text) {
			*list = append(*list, text)
		}
	}
	return cmp.Or(strings.Join(bad, " "), r.Error.Message, strings.Join(harmless, " "), r.Error.Code)
}
