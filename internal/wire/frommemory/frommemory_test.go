package frommemory

import "testing"

func TestOnlyAMarkedContextWantsIt(t *testing.T) {
	if plain, marked := IsWanted(t.Context()), IsWanted(With(t.Context())); plain || !marked {
		t.Errorf("IsWanted = %t and %t; want false and true", plain, marked)
	}
}
