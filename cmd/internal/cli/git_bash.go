package cli

import (
	"regexp"
	"slices"
)

// Git Bash and MSYS2 replace arguments that look like Unix paths with Windows paths, which breaks paths in containers.
const PathConversionHint = "to stop Git Bash from converting paths, put MSYS_NO_PATHCONV=1 before the command"

var drivePath = regexp.MustCompile(`^[A-Za-z]:[/\\]`)

// InGitBash reports whether the command runs in Git Bash or MSYS2.
func (a *App) InGitBash() bool { return a.Getenv("MSYSTEM") != "" }

// WarnConvertedPaths warns if one of the arguments for a container has become a Windows path.
func (a *App) WarnConvertedPaths(args []string) {
	if i := slices.IndexFunc(args, drivePath.MatchString); i >= 0 && a.InGitBash() {
		a.Warn(args[i] + " is a Windows path; " + PathConversionHint)
	}
}

// ErrNoConsole returns the error for a prompt or an interactive session in a terminal without a Windows console.
func ErrNoConsole() error {
	return Usage("prefix the command with winpty, or use Windows Terminal", "interactive input requires a Windows console, which this terminal does not provide")
}
