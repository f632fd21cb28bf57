// Package server implements the commands that create, run and upgrade a node on this machine.
//
// Only files with the linux build constraint may import a node's packages. On other systems, commands_other.go replaces
// what they export.
package server
