// Package certs obtains TLS certificates from a CA through ACME and serves them.
//
// The leader decides which certificates to order and on which node (Plan). That node places the order, and every node
// responds to the CA's challenges from the committed state. Certificate and account keys are encrypted before they
// enter the log.
package certs
