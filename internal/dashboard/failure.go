package dashboard

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

var (
	// deploymentIDPattern matches a deployment ID in a message, which is redundant on that deployment's page.
	deploymentIDPattern = regexp.MustCompile(` \(deployment [0-9A-Z]{26}\)`)
	// healthCheckPrefix matches the prefix of a failed health check, which repeats the phase.
	healthCheckPrefix = regexp.MustCompile(`^(?i:health check [^:]*: )+`)
	// errorLine matches the line in which common runtimes report why a program ends.
	errorLine = regexp.MustCompile(`^(?i:[\w.]*(?:error|exception)|fatal(?: error)?|panic): +\S`)
)

// summarize summarises a failure in one sentence. A message starts with the operation and may end with a program's output, which the
// page shows elsewhere. Of that output, only the program's own error message is kept, and always whole.
func summarize(f *fsm.Failure) string {
	var printed []string
	for _, line := range f.LogTail {
		if text, ok := strings.CutPrefix(line, "| "); ok {
			printed = append(printed, strings.TrimSpace(text))
		}
	}
	plain := func(message string) string {
		first, _, _ := strings.Cut(strings.TrimSuffix(message, " ("+f.Hint+")"), "\n")
		return deploymentIDPattern.ReplaceAllString(withoutOutput(first, printed), "")
	}
	text := plain(f.Message)
	if len(f.Causes) > 0 {
		if cause := plain(f.Causes[len(f.Causes)-1]); cause != "" && strings.HasSuffix(text, ": "+cause) {
			text = cause
		}
	}
	text = healthCheckPrefix.ReplaceAllString(text, "")
	for _, line := range slices.Backward(printed) {
		if line, _ = sanitize(line); errorLine.MatchString(line) {
			if !strings.Contains(text, line) {
				text += ": " + errs.ClipTo(line, 300)
			}
			break
		}
	}
	return sentence(text)
}

// withoutOutput removes a printed line from the end of a message. The line may contain ": " itself.
func withoutOutput(message string, printed []string) string {
	message = strings.TrimSpace(message)
	shortest := message
	for _, line := range printed {
		if before, ok := strings.CutSuffix(message, ": "+line); ok && len(before) < len(shortest) {
			shortest = before
		}
	}
	return shortest
}
