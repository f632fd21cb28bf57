package usage

import (
	"testing"

	"kontiki/fsm"
)

func TestCurrentAveragesTheLastMinutesOfTheEnginesMachine(t *testing.T) {
	m := New(Config{})
	m.machine, m.minute = machine{memory: 300, memAll: 1000}, 9
	if got := m.Current(1000); got != nil {
		t.Errorf("without a CPU sample: %v", got)
	}
	m.cpu.put(1, 100)
	m.cpu.put(6, 20)
	m.cpu.put(9, 60)
	if got := m.Current(1000); got == nil || *got != (fsm.NodeUsage{Memory: 30, CPU: 40}) {
		t.Errorf("got %v", got)
	}
	if got := m.Current(2000); got != nil {
		t.Errorf("with an engine on another machine: %v", got)
	}
}
