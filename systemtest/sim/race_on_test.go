//go:build race

package sim

// defaultSeeds is lower with the race detector, which makes a simulation ten times slower.
const defaultSeeds = 15
