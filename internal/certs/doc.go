// Package certs gets certificates from an authority, by ACME, and serves them.
//
// The leader decides which certificate is ordered and by which node (Plan); that node places the order, and every node answers the
// authority's challenges from the committed state. Keys and accounts are sealed before they enter the log.
package certs
