package dashboard

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

var (
	// ofDeployment matches a deployment ID in a message, which is redundant on that deployment's page.
	ofDeployment = regexp.MustCompile(` \(deployment [0-9A-Z]{26}\)`)
	// checking matches the prefix of a failed health check, which repeats the phase.
	checking = regexp.MustCompile(`^(?i:health check [^:]*: )+`)
	// errorLine matches the line in which common runtimes report why a program ends.
	errorLine = regexp.MustCompile(`^(?i:[\w.]*(?:error|exception)|fatal(?: error)?|panic): +\S`)
)

// why summarises a failure in one sentence. A message starts with the operation and may end with a program's output, which the
// page shows elsewhere. Of that output, only the program's own error message is kept, and always whole.
func why(f *fsm.Failure) string {
	var printed []string
	for _, line := range f.LogTail {
		if text, ok := strings.CutPrefix(line, "| "); ok {
			printed = append(printed, strings.TrimSpace(text))
		}
	}
	plain := func(message string) string {
		first, _, _ := strings.Cut(strings.TrimSuffix(message, " ("+f.Hint+")"), "\n")
		return ofDeployment.ReplaceAllString(withoutOutput(first, printed), "")
	}
	says := plain(f.Message)
	if len(f.Causes) > 0 {
		if cause := plain(f.Causes[len(f.Causes)-1]); cause != "" && strings.HasSuffix(says, ": "+cause) {
			says = cause
		}
	}
	says = checking.ReplaceAllString(says, "")
	for _, line := range slices.Backward(printed) {
		if line, _ = readable(line); errorLine.MatchString(line) {
			if !strings.Contains(says, line) {
				says += ": " + errs.ClipTo(line, 300)
			}
			break
		}
	}
	return sentence(says)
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
