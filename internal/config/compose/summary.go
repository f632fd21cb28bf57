package compose

import "strings"

// Summary describes the service or job in one line of a plan.
func (s Service) Summary() string {
	details := s.Details()
	if len(s.Spec.Jobs) == 0 {
		return "service " + s.Name + ": " + strings.Join(details, "; ")
	}
	for i, d := range details {
		details[i] = strings.TrimPrefix(d, "job, ")
	}
	return "job " + s.Name + ": " + strings.Join(details, "; ")
}
