package plantext

import (
	"fmt"

	"kontiki/fsm"
)

// Repair describes a repair as a verb phrase, such as "run shop/web", for use in a message like "n2 cannot run shop".
func Repair(r *fsm.Repair) string {
	switch r.Kind {
	case fsm.RepairPlace:
		return "run " + r.Target()
	case fsm.RepairRestart:
		return "restart " + r.Target()
	case fsm.RepairRetire:
		return "stop the replaced containers of " + r.Target()
	case fsm.RepairCleanup:
		if r.Number != 0 {
			return fmt.Sprintf("remove deployment #%d of %s", r.Number, r.Target())
		}
		return "remove an old deployment of " + r.Target()
	case fsm.RepairForget:
		return "remove the files of the deleted project " + r.Project
	case fsm.RepairFetchBlob:
		return "fetch the stored file " + r.Digest
	case fsm.RepairFetchImage:
		return "fetch the image of " + r.Target()
	case fsm.RepairDropBlob:
		return "remove the stored file " + r.Digest
	}
	return "remove " + r.Object
}
