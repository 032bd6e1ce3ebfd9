// Package simtest tests the timing of whole fleets in one process, on a simulated clock and a network in memory. Its
// tests type the real commands. ../fleettest/DESIGN.md describes the simulation.
package simtest
