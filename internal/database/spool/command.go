package spool

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// exitAbort makes PostgreSQL abort a recovery, instead of concluding that the WAL ends there.
const exitAbort = 255

// ArchiveCommand returns the value of archive_command. program is the command line that calls Run.
func (s Spool) ArchiveCommand(program []string, archive string) string {
	return quote(program, "archive", s.Dir, strconv.FormatInt(s.Limit, 10), archive) + " %p"
}

// RecoveryTargets are the settings that end a recovery early. PostgreSQL refuses to start if more than one is set.
var RecoveryTargets = []string{"recovery_target", "recovery_target_lsn", "recovery_target_name", "recovery_target_time", "recovery_target_xid"}

// RestoreCommand returns the value of restore_command.
func (s Spool) RestoreCommand(program []string) string {
	return quote(program, "restore", s.Dir) + " %f %p"
}

func quote(program []string, args ...string) string {
	words := slices.Concat(program, args)
	for i, word := range words {
		words[i] = "'" + strings.NewReplacer("'", `'\''`, "%", "%%").Replace(word) + "'"
	}
	return strings.Join(words, " ")
}

// Run runs the arguments of ArchiveCommand or RestoreCommand, and returns the exit code.
func Run(args []string, stderr io.Writer) (code int) {
	var err error
	switch {
	case len(args) == 5 && args[0] == "archive":
		limit, _ := strconv.ParseInt(args[2], 10, 64) // 0 selects the default
		err = Spool{Dir: args[1], Limit: limit}.Archive(args[3], args[4])
	case len(args) == 4 && args[0] == "restore":
		var found bool
		if found, err = (Spool{Dir: args[1]}).Restore(args[2], args[3]); err != nil {
			code = exitAbort
		} else if !found {
			code = 1
		}
	default:
		code, err = exitAbort, fmt.Errorf("invalid arguments: %q", args)
	}
	if err != nil {
		fmt.Fprintln(stderr, "kontiki:", err)
	}
	return code
}
