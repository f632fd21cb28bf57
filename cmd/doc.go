// Package cmd assembles Kontiki's command line from the packages in cmd/internal, one per subject, and adds what applies to
// all commands: aliases, help and error output.
//
// A command prints its plan, then its result, then the next step. Data goes to standard output (with --json as one JSON
// document, or one per line for streams); progress and messages go to standard error. `kontiki help exit-codes` lists the
// exit codes.
package cmd
