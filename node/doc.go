// Package node assembles a Kontiki node. It opens the components in order, runs them, runs the leader's tasks while the
// node leads, and closes everything in reverse order. It contains no deployment logic.
//
// Open binds the listeners, so a port conflict is reported at once. Run blocks until its context is cancelled or a
// fatal error occurs, and returns after all its goroutines have exited.
package node
