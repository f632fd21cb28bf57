package monitor

import (
	"fmt"
	"testing"

	"kontiki/api"
)

// The number of metrics is bounded however many containers there are, and no two have the same labels.
func TestMetricsOfContainersAreBounded(t *testing.T) {
	var all []api.ContainerUsage
	for i := range 3 * maxContainers {
		memory := float64(i)
		all = append(all, api.ContainerUsage{Project: fmt.Sprint("p", i/2), Container: fmt.Sprint(i), Memory: api.Measured{Now: &memory}})
	}
	all = append(all, api.ContainerUsage{Project: "unknown"})
	got := largest(all)
	if len(got) != maxContainers || got[0].Container != fmt.Sprint(3*maxContainers-1) || got[1].Container != fmt.Sprint(3*maxContainers-3) {
		t.Errorf("%d, from %s and %s on", len(got), got[0].Container, got[1].Container)
	}
	if got := largest(all[len(all)-1:]); len(got) != 1 {
		t.Errorf("one that was not measured: %+v", got)
	}
}
