// Package cmd implements Kontiki's command line. Each command has its own file, with a struct for its flags, a
// constructor and a run method.
//
// A command prints its plan, then its result, then the next step. Data goes to standard output (with --json as one JSON
// document, or one per line for streams); progress and messages go to standard error. Exit codes are listed in exit.go
// and in `kontiki help exit-codes`.
//
// An app and its commands are not safe for concurrent use unless documented otherwise.
package cmd
