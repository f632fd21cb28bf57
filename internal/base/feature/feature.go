// Package feature names the behavior that depends on a cluster's feature level. Code asks for a feature with fsm.State.Has or
// fsm.Level.Has instead of comparing levels. New commands and fields are marked where they are defined; see fsm.Level.
package feature

// A Feature's value is the level that introduces it. It never changes once that level is released.
type Feature int

// The features, by level.
const (
	Format2            Feature = 2 // the second format of entries and snapshots, with errors stored by code and arguments
	AdaptiveTimeouts   Feature = 2 // Raft timeouts that the leader adjusts
	Resync             Feature = 2 // automatic resync of a diverged node
	JoinTokenRetention Feature = 2 // used and expired join tokens are kept for a while

	DottedVariables Feature = 3 // variable names that a shell does not accept
	PushRedelivery  Feature = 3 // a webhook delivery is accepted again if its deployment failed

	ImageVolumes    Feature = 4 // the data in images' volumes is kept
	ImageIdentity   Feature = 4 // images' identities and platforms, and engines' platforms
	SiteTimestamps  Feature = 4 // Last-Modified for sites
	MoreArchives    Feature = 4 // xz and bzip2 archives
	DuplicatePushes Feature = 4 // a push names the deployment that already has its commit

	HTTPS     Feature = 5 // certificates, and redirects from former base domains
	SiteRules Feature = 5 // _redirects and _headers

	Users           Feature = 6 // users with roles, and limited tokens
	AuditDetails    Feature = 6 // audit records name their project and caller, and include downloads and denials
	Alerts          Feature = 6 // stored alerts, thresholds and notifications
	VariableHistory Feature = 6 // who changed a variable, and which deployments have the change

	Backups      Feature = 7 // scheduled backups, and volumes in backups
	CARotation   Feature = 7 // replacing the cluster's CA
	SilenceNames Feature = 7 // the audit log names a silence without a trailing slash

	StandardWording     Feature = 8 // Apply's reworded messages
	AuditChanges        Feature = 8 // audit records say what changed
	InheritedSettings   Feature = 8 // a redeploy keeps settings and domains, and a promotion is not a rollback
	DomainOwnership     Feature = 8 // domains and certificates belong to a project
	WildcardDomains     Feature = 8 // wildcard domains, and DNS credentials
	CASwitch            Feature = 8 // certificates record the CA that issued them
	ClusterWideRights   Feature = 8 // deployments record whether their creator had a role on the whole cluster
	TokenSessions       Feature = 8 // dashboard sessions for tokens
	TwoFactor           Feature = 8 // two-factor authentication
	SingleSignOn        Feature = 8 // sign-in through an OpenID Connect provider
	Fencing             Feature = 8 // fencing after a recovery is audited
	Services            Feature = 8 // compose files and their services
	NodeCapacity        Feature = 8 // nodes' labels, capacity and usage
	RestartCounts       Feature = 8 // instances record the run that their restart count refers to
	PullRequestPreviews Feature = 8 // previews of pull requests
	GeneratedBuilds     Feature = 8 // builds without a Dockerfile
	NetlifyRules        Feature = 8 // rules in netlify.toml, and the scheme of URLs in site rules
	ChunkedBlobs        Feature = 8 // deduplicated storage, incremental uploads and compressed backups
	BackupEndpointPath  Feature = 8 // a path in backup_endpoint
	ProjectRestore      Feature = 8 // restoring one project, or its volumes, from a backup
	VolumeRecords       Feature = 8 // the state lists each volume and its node
	VolumeTransfers     Feature = 8 // moves and imports of volumes
	Failover            Feature = 8 // replacing the replicas of an unreachable node

	Trash              Feature = 9 // deleted volumes are kept for a while, as are those of failed deployments
	SourceFolders      Feature = 9 // writes to mounted source files are kept
	ExplicitOverlap    Feature = 9 // replicas share a volume only if the compose file asks for it
	ServiceEdits       Feature = 9 // env apply keeps edited service settings
	DefaultSnapshots   Feature = 9 // snapshots by default, and a rollback keeps their schedule
	SafetySnapshots    Feature = 9 // snapshots around a change, a move or a loss of content are kept
	Lineage            Feature = 9 // a recovery chooses among the snapshots of the current data
	Recovery           Feature = 9 // one workflow restores backups and snapshots
	UnchangedSnapshots Feature = 9 // snapshots of unchanged data share their root
	UnconfiguredS3     Feature = 9 // retention and failovers do not rely on copies in S3 while snapshots_to is unset
	DamageReports      Feature = 9 // damaged copies of snapshots are recorded
	OutageNotices      Feature = 9 // notifications of failovers, and of deployments that do not run
	Uptime             Feature = 9 // retention counts the cluster's uptime
	CodedEvents        Feature = 9 // events store a code and arguments instead of text
	LeaderPlacement    Feature = 9 // the leader places all containers, and moves replicas back to a node that returns
	ComposeSemantics   Feature = 9 // services may finish, and their mounted files keep their modes and are shared; host names, unset variables and 0 replicas
	ManyVariables      Feature = 9 // more than 256 variables, and commands over 256 KiB
	DrainedNodes       Feature = 9 // a drain fails the moves to the node, and resumes if volumes are used there again
	Databases          Feature = 9 // attached databases, and PostgreSQL is not started on the data of another major version
	SlowHeartbeats     Feature = 9 // non-voters receive one heartbeat per second
	SmallSubnets       Feature = 9 // nodes beyond the 47th get part of another node's subnet
	PreviewPromotion   Feature = 9 // a promoted preview gets the project's variables, volumes and snapshots, its volume paths are checked, and it is refused during a deployment
	ReplacedData       Feature = 9 // a deployment is refused if more replicas or a new volume would replace a service's data; a renamed service takes over its host path
	StoppedJobs        Feature = 9 // stop and start accept the names of jobs
	JobsAwaitTasks     Feature = 9 // a job does not start on volumes that are being migrated, or with an image whose migration has not run
	JobVolumes         Feature = 9 // a volume that only a job or a one-shot service mounts is in use, and a job's first run creates it on any available node; both follow a service's host path
	CompletedWork      Feature = 9 // a move, a restore or an import runs no finished service or migration again, and a failover ends the old owner's job runs
	VolumeRetention    Feature = 9 // snapshot retention counts each volume's history separately
	AwaitPreviews      Feature = 9 // a move or restore is refused while a preview is in progress
	ImportedKey        Feature = 9 // a restored project keeps its snapshot key, even without snapshots
	RestoreHints       Feature = 9 // hints name commands that work as printed, and only on the missing volume or the running deployment
	RepairWording      Feature = 9 // the reasons of repairs refer to deployments by number, and say "was cancelled"
	JobsAwaitRestore   Feature = 9 // job runs wait while a restore has stopped the project
	PlanDigests        Feature = 9 // a rollback, a failover or the deletion of a project or snapshot can be bound to what was reviewed
	VolumeAudit        Feature = 9 // audit records of snapshots, failovers and the trash name their project
	CommandSecrets     Feature = 9 // secrets in the commands and build arguments of a project file are encrypted
	UnmanagedImport    Feature = 9 // a restored project's services with data in a host path or driver volume are stopped, and keep their node
	LastingRemovals    Feature = 9 // the removal of a variable is remembered while a deployment that can run has it
	SplitVolumes       Feature = 9 // the only copy of a volume is current wherever its service runs, and can be moved there
	Issuers            Feature = 9 // join tokens and invitations end with their creator's rights, and a host right that a running job uses cannot be revoked
	ProcfileServices   Feature = 9 // a Procfile's web process keeps a single container's replica count and stop, its services can be previewed with volumes, and hints name kontiki.yaml
	BackupHolds        Feature = 9 // the last backup before a project was deleted, or a volume lost most of its content, is kept
	PartialRenewals    Feature = 9 // a node can renew leases before it has stopped the containers of a revoked one
	RemovedLeases      Feature = 9 // a failover or restore of a removed node's volume waits for its lease
	ResumingReplicas   Feature = 9 // a replica's volume stays current until the replica has started again after a move
	PrivatePorts       Feature = 9 // every builder keeps the ports of database consoles and internal networks private
	KeptKinds          Feature = 9 // every builder keeps the kind of the live deployment if the source is ambiguous
	PrivateImages      Feature = 9 // a private image stays private through rollbacks, operations and the restore of its project
	ImportedOrigins    Feature = 9 // a restored deployment remembers that it inherited its settings, and whether its build was generated
	CompactImports     Feature = 9 // the import of a project has each variable once, and one spec for all replicas of a service
	ProjectAlerts      Feature = 9 // a project's alerts and silences end when it is deleted
	Machines           Feature = 9 // each node's machine is recorded, so that a copy of the cluster starts a new generation in S3
	QueueChecks        Feature = 9 // a queued deployment keeps no settings of an abandoned one, and reverts no database that was upgraded meanwhile
)
