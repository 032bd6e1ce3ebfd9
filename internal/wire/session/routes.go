package session

import (
	"context"
	"encoding/json"
	"fmt"

	"dominion/api/fleetpb"
	"dominion/call"
)

// Route binds a method of the table to the part that answers it. One of its two functions is set.
type Route struct {
	Method // The part sets only Name, and NewRoutes the rest.

	// Answer runs on a goroutine of its own, within the receiver's limits. Its result is sent as JSON.
	Answer func(ctx context.Context, s *Session, args []byte) (any, error)
	// Serve runs on the session's reader, and must not block. It applies its own limits, and sends the reply itself.
	Serve func(s *Session, id uint64, c *fleetpb.Call)
}

// Handle returns the route to a function that decodes the arguments itself.
func Handle[R any](name string, answer func(context.Context, *Session, []byte) (R, error)) Route {
	return Route{Method: Method{Name: name}, Answer: func(ctx context.Context, s *Session, args []byte) (any, error) {
		return answer(ctx, s, args)
	}}
}

// HandleJSON returns the route to a function whose arguments arrive as JSON.
func HandleJSON[A, R any](name string, answer func(context.Context, *Session, A) (R, error)) Route {
	return Handle(name, func(ctx context.Context, s *Session, encoded []byte) (any, error) {
		var args A
		if err := json.Unmarshal(encoded, &args); err != nil {
			return nil, call.Errorf(call.Invalid, "arguments: %v", err)
		}
		return answer(ctx, s, args)
	})
}

// HandleReport returns the route to a function whose answer is an empty object.
func HandleReport(name string, receive func(context.Context, *Session, []byte) error) Route {
	return Handle(name, func(ctx context.Context, s *Session, args []byte) (struct{}, error) {
		return struct{}{}, receive(ctx, s, args)
	})
}

// HandleOnReader returns a route with Route.Serve.
func HandleOnReader(name string, serve func(s *Session, id uint64, c *fleetpb.Call)) Route {
	return Route{Method: Method{Name: name}, Serve: serve}
}

// Routes has the methods that one side answers, by name.
type Routes map[string]Route

// NewRoutes completes routes from the table. It panics if the table lacks a method, or if two parts answer one.
func NewRoutes(direction Direction, list ...Route) Routes {
	routes := make(Routes, len(list))
	for _, route := range list {
		method, ok := FindMethod(direction, route.Name)
		if !ok {
			panic(fmt.Sprintf("session method %s is not defined for this direction", route.Name))
		}
		if _, taken := routes[route.Name]; taken {
			panic(fmt.Sprintf("duplicate handler for %s", route.Name))
		}

		route.Method = method
		routes[route.Name] = route
	}
	return routes
}
