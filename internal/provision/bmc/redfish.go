package bmc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Paths of Redfish (DMTF DSP0266).
const (
	serviceRoot = "/redfish/v1"
	systemsPath = serviceRoot + "/Systems"
)

// redfish is the driver for Redfish.
type redfish struct {
	Controller
	client *http.Client
	busy   refusal // This is the last answer that said how long to wait.

	system   string      // The path is empty until it is known.
	reset    resetAction // The system had this action when state last read it.
	info     []string    // These are the reset types in the action's ActionInfo.
	infoRead bool

	task   string    // The task of the last reset has this path. It is empty if no task runs.
	taskAt time.Time // The BMC wants no question about the task before this time.
}

func newRedfish(c Controller) *redfish {
	return &redfish{Controller: c, system: c.Address.System, client: c.newClient()}
}

var powerStates = map[string]State{
	"On": On, "Paused": On, "Off": Off, "PoweringOn": TurningOn, "PoweringOff": TurningOff,
}

func (r *redfish) state(ctx context.Context) (_ State, err error) {
	if r.system == "" {
		if r.system, err = r.findSystem(ctx); err != nil {
			return "", err
		}
	}
	system, err := r.get(ctx, r.system)
	if err != nil {
		return "", err
	}
	if system.Actions.Reset != nil {
		r.reset = system.reset()
	}
	state := powerStates[system.PowerState]
	if state == "" {
		return "", fmt.Errorf("the BMC reports the unknown power state %q", r.quote(system.PowerState))
	}
	return state, nil
}

// resetTypes returns the reset types that the system allows, or none if the BMC does not tell.
func (r *redfish) resetTypes(ctx context.Context) ([]string, error) {
	if len(r.reset.Types) > 0 {
		return r.reset.Types, nil
	}
	path := r.Address.ownPath(r.reset.Info)
	if r.infoRead || path == "" {
		return r.info, nil
	}
	info, err := r.get(ctx, path)
	if e := refusalOf(err); err != nil && !errors.Is(err, errAnswer) && (e.status == 0 || e.isBusy()) {
		return nil, err
	}
	r.infoRead = true // A BMC that has no such list after all can still switch.
	for _, p := range info.Parameters {
		if p.Name == "ResetType" {
			r.info = p.AllowableValues
		}
	}
	return r.info, nil
}

func (r *redfish) planCycle(ctx context.Context) (func(context.Context) error, error) {
	types, err := r.resetTypes(ctx)
	allows := func(kind string) bool { return slices.Contains(types, kind) }
	switchesOn := allows("On") || allows("ForceOn")
	if len(types) == 0 || switchesOn && allows("ForceOff") {
		return nil, err
	}
	for _, kind := range []string{"PowerCycle", "ForceRestart"} {
		if allows(kind) {
			return func(ctx context.Context) error { return r.postReset(ctx, kind) }, nil
		}
	}
	if switchesOn {
		return nil, nil // The BMC gives its reason if it does refuse ForceOff.
	}
	return nil, fmt.Errorf("the BMC would not be able to switch the power on again: it allows only the reset types %s",
		r.quote(strings.Join(types, ", ")))
}

func (r *redfish) turn(ctx context.Context, to State) error {
	if to == Off {
		return r.postReset(ctx, "ForceOff")
	}
	types, err := r.resetTypes(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(types, "ForceOn") && !slices.Contains(types, "On") {
		return r.postReset(ctx, "ForceOn")
	}
	err = r.postReset(ctx, "On")
	mayForce := len(types) == 0 || slices.Contains(types, "ForceOn")
	if refusalOf(err).status == http.StatusBadRequest && mayForce && r.postReset(ctx, "ForceOn") == nil {
		return nil
	}
	return err
}

// postReset asks for a reset, and notes its task if the BMC answers with one (DSP0266, "Asynchronous operations").
func (r *redfish) postReset(ctx context.Context, kind string) error {
	target := cmp.Or(r.reset.Target, strings.TrimSuffix(r.system, "/")+"/Actions/ComputerSystem.Reset")
	a, err := r.request(ctx, http.MethodPost, target, []byte(`{"ResetType":"`+kind+`"}`))
	if r.task = ""; err != nil || a.status != http.StatusAccepted {
		return err
	}
	task, _ := parseResource(a.body) // The body is optional.
	own := r.Address.ownPath
	r.task, r.taskAt = cmp.Or(own(a.location), own(task.TaskMonitor), own(task.ID)), a.retryAt
	return r.checkTask(task)
}

func (r *redfish) pollTask(ctx context.Context) (running bool, _ error) {
	if r.task == "" || time.Now().Before(r.taskAt) {
		return r.task != "", nil
	}
	a, err := r.request(ctx, http.MethodGet, r.task, nil)
	unreadable := []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusGone}
	switch e := refusalOf(err); {
	case err != nil && (e.status == 0 || e.isBusy()):
		return false, nil // This says nothing about the task, so the next poll asks again.
	case slices.Contains(unreadable, e.status) || e.status/100 == 3:
		r.task = "" // The power state has to tell.
		return false, nil
	case err != nil: // A task monitor ends with the answer that the request itself would have got.
		return false, &refusal{text: "the BMC's task failed: " + r.explainStatus(a, "")}
	}
	task, _ := parseResource(a.body)
	r.taskAt = a.retryAt
	if a.status != http.StatusAccepted && (task.TaskState == "" || task.TaskState == "Completed") {
		r.task = ""
	}
	err = r.checkTask(task)
	return err == nil && r.task != "", err
}

// checkTask returns an error if a task has failed.
func (r *redfish) checkTask(task resource) error {
	if slices.Contains([]string{"Exception", "Killed", "Cancelled"}, task.TaskState) ||
		task.TaskState == "Completed" && task.TaskStatus == "Critical" {
		return &refusal{text: "the BMC's task failed: " + r.quote(cmp.Or(task.reason(), task.TaskState))}
	}
	return nil
}
