package mutants

// Each comment states the failure that a user would see.
var recoveryMutants = []mutant{
	// After "holdfast recover", a rival gets a key whose grant was lost.
	{"a recovery stores no pause", "cluster/internal/storage/recover.go",
		"setPause(first, pause(found))", "setPause(first, 0)",
		"./cmd/holdfast/internal/operatorcmd", "TestPauseOfARecoveryBindsEveryLeader"},
	// After a revert and a restore, a rival gets a key whose grant the backup lacks.
	{"a backup that is ahead pauses nothing", "cluster/admin/pause.go",
		" && m.Index <= node.AppliedIndex", "",
		"./cmd/holdfast/internal/operatorcmd", "TestBackupThatIsAheadPausesUnlessItIsRefused"},
	// After a restore, a rival gets a key whose lease is longer than any in the backup.
	{"a restore trusts the backup's longest lease", "cluster/admin/pause.go",
		"max(m.LongestLease(), own.MaxLease)", "m.LongestLease()",
		"./cmd/holdfast/internal/operatorcmd", "TestRestorePausesForTheLongestPossibleLease"},
	// The same happens after a rebuild.
	{"a rebuild trusts the backup's longest lease", "cmd/holdfast/internal/recovery/plan.go",
		"if s.rebuilds() {", "if false {",
		"./cmd/holdfast/internal/recovery", "TestRebuildPlans"},
	{"a rebuild without a backup advises a shorter pause", "cmd/holdfast/internal/recovery/plan.go",
		"s.rebuilds() && !s.Empty", "s.rebuilds()",
		"./cmd/holdfast/internal/recovery", "TestEmptyRebuildPlans"},
	{"a rebuild ignores the max-lease of a lost host", "cmd/holdfast/internal/recovery/facts.go",
		"return n.MaxLease", "return 0",
		"./cmd/holdfast/internal/recovery", "TestRebuildPlans"},
	// A restore cuts short the pause that an operator has chosen.
	{"a restore shortens a pause", "cluster/admin/pause.go",
		"own.PauseLeft >= d", "false",
		"./cmd/holdfast/internal/operatorcmd", "TestRestorePausesForGrantsThatTheBackupLacks"},
	// Two clusters grant the same keys.
	{"a repeat recovers a second survivor", "cmd/holdfast/internal/recovery/assess.go",
		"s.checkEarlierPlans()", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestRepeatWithoutTheSurvivor"},
	// The key of a lost grant is granted.
	{"a repeat starts a directory with too short a pause", "cmd/holdfast/internal/recovery/plan.go",
		"n.data(l).PauseLeft < pause", "n.data(l).PauseLeft < 0",
		"./cmd/holdfast/internal/recovery", "TestRepeatWithAnotherPause"},
	// The key of a grant that the old cluster has made meanwhile is granted.
	{"a restart ignores the grants of the old cluster", "cmd/holdfast/internal/recovery/run.go",
		"d.PauseLeft < p.pause", "d.PauseLeft < 0",
		"./cmd/holdfast/internal/recovery", "TestResumePausesAfterTheOldClusterHasServed"},
	// The nodes are stopped, and cannot start again.
	{"a node that would refuse its settings is stopped", "cmd/holdfast/internal/recovery/assess.go",
		"s.checkStartProblems()", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestRefusalsThatStopNothing"},
	// The recovered cluster loses its quorum.
	{"a node that has joined by itself is stopped with its vote", "cmd/holdfast/internal/recovery/hosts_add.go",
		"site.Remove(id, members, removalTimeout)", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestAddingHostsKeepsTheQuorum"},
	{"a joining node is stopped before a removal can keep it out", "cmd/holdfast/internal/recovery/hosts_add.go",
		"site.AwaitJoin(n.ID)", "",
		"./cmd/holdfast/internal/recovery", "TestAddingHostsKeepsTheQuorum"},
	{"a node that joins right before its stop is pushed", "cmd/holdfast/internal/recovery/hosts_add.go",
		"site.Remove(n.ID, members, confirmationTimeout)", "nil",
		"./cmd/holdfast/internal/recovery", "TestAddingHostsKeepsTheQuorum"},
	// A newer client's jobs are stopped.
	{"a recovery installs older access rules", "cmd/holdfast/internal/recovery/hosts_refusals.go",
		"s.checkCopy()", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestOlderCopyAddsNoHost"},
	// A recovery starts after a reconciler has run the old cluster.
	{"a patch ignores the generation", "cmd/holdfast/internal/podrecovery/statefulset.go",
		"{\"test\", \"/metadata/generation\", set.Generation},", "",
		"./cmd/holdfast/internal/podrecovery", "TestEachPatchTestsTheGeneration"},
	// Empty pods form a cluster, and grant held keys.
	{"a stop omits join-only", "cmd/holdfast/internal/podrecovery/statefulset.go",
		"0, set.container().Env.with(joinOnlySetting, \"true\")", "0, set.container().Env",
		"./cmd/holdfast/internal/podrecovery", "TestRefusalsAfterTheStop"},
	// A node runs on without its pod.
	{"an unnamed pod is deleted by force", "cmd/holdfast/internal/podrecovery/stop.go",
		"case !s.isNamed(id):", "case false:",
		"./cmd/holdfast/internal/podrecovery", "TestOnlyNamedPodsAreForced"},
	// The survivor stays Pending.
	{"no placeholder reserves the machine", "cmd/holdfast/internal/podrecovery/start.go",
		"s.reserveUnlessDenied(survivor)", "error(nil)",
		"./cmd/holdfast/internal/podrecovery", "TestRepeatCompletes"},
	// An empty pod takes the survivor's machine, and the holders' leases run out during the wait.
	{"an outage of admission passes for a denial", "cmd/holdfast/internal/podrecovery/placeholder.go",
		"s.checkAdmission(id)", "error(nil)",
		"./cmd/holdfast/internal/podrecovery", "TestAdmissionFailsAtTheStart"},
	// After an outage of admission, the placeholder takes the room of the survivor, which stays Pending.
	{"the first placeholder may have a node's size", "cmd/holdfast/internal/podrecovery/placeholder.go",
		"[]podSize{smallSize, nodeSize}", "[]podSize{nodeSize}",
		"./cmd/holdfast/internal/podrecovery", "TestAdmissionFailsAtTheStart"},
	// Under a limit range, an outage uses up the only real attempt, and an empty pod takes the survivor's machine.
	{"only one placeholder has a node's size", "cmd/holdfast/internal/podrecovery/placeholder.go",
		"[]podSize{smallSize, nodeSize}", "[]podSize{smallSize}",
		"./cmd/holdfast/internal/podrecovery", "TestAdmissionFailsWhereOnlyANodesSizeIsAllowed"},
	// The nodes start on an empty directory, and no repeat helps.
	{"the exit code of kubectl exec is trusted", "cmd/holdfast/internal/podrecovery/workers.go",
		"!d.IsUnstarted()", "d.Diverged",
		"./cmd/holdfast/internal/podrecovery", "TestBrokenStreamStartsNoNode"},
	// The advice leads to a rebuild although the volumes are intact.
	{"an unexamined volume passes for lost", "cmd/holdfast/internal/recovery/assess.go",
		"s.checkUnexamined()", "error(nil)",
		"./cmd/holdfast/internal/podrecovery", "TestUnexaminedIsNotLost"},
	// A reverted majority grants held keys.
	{"giving up starts reverted nodes", "cmd/holdfast/internal/podrecovery/giveup.go",
		"s.checkNoneReverted(dir)", "error(nil)",
		"./cmd/holdfast/internal/podrecovery", "TestRevertIsRemembered"},
	// Grants are lost although the majority is back.
	{"giving up starts the plan", "cmd/holdfast/internal/podrecovery/giveup.go",
		"WithoutPlans(nodes)", "WithoutPlans(nodes[:0])",
		"./cmd/holdfast/internal/podrecovery", "TestGivingUpStartsNoPlan"},
	// The last volume is erased.
	{"a pod with a terminating claim is stopped", "cmd/holdfast/internal/podrecovery/refusals.go",
		"s.checkNoDeletedClaims()", "error(nil)",
		"./cmd/holdfast/internal/podrecovery", "TestRefusalsBeforeAnyChange"},
	// A repeat reports two clusters where there is one.
	{"a look keeps the status of a pod that has ended", "cmd/holdfast/internal/podrecovery/look.go",
		"s.askNodes(); err != nil { //", "error(nil); err != nil { //",
		"./cmd/holdfast/internal/podrecovery", "TestPodEndsDuringTheLook"},
	// Grants are lost that a disk still has.
	{"a backup replaces data that is as new", "cmd/holdfast/internal/recovery/rebuild.go",
		"b.Index > d.Index", "b.Index >= d.Index",
		"./cmd/holdfast/internal/recovery", "TestRebuildRefusals"},
	// The grants since a rebuild are lost.
	{"a repeat rebuilds again", "cmd/holdfast/internal/recovery/rebuild.go",
		"len(rebuilt) > 0", "len(rebuilt) < 0",
		"./cmd/holdfast/internal/recovery", "TestRebuildNeverReplacesItsResult"},
	{"a repeat rebuilds again while the founder reboots", "cmd/holdfast/internal/recovery/assess.go",
		"s.checkEarlierRebuild()", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestRepeatedRebuildWhileTheFounderReboots"},
	{"a repeat rebuilds again while a volume is not mounted", "cmd/holdfast/internal/recovery/rebuild.go",
		"if rebuilt == \"\" {", "if rebuilt == \"\" || len(s.nodes.absent()) == 0 {",
		"./cmd/holdfast/internal/recovery", "TestRepeatedRebuildOnEmptyDisks"},
	{"any --lost-dir permits a second rebuild", "cmd/holdfast/internal/recovery/rebuild.go",
		"n.dir(rebuilt) == path.Clean(s.LostDir)", "path.IsAbs(s.LostDir)",
		"./cmd/holdfast/internal/recovery", "TestLostDirNamesOneLoss"},
	// Grants are lost that a rescued backup still has.
	{"giving up an empty cluster hides a newer backup", "cmd/holdfast/internal/recovery/plan.go",
		"s.isReverted(n) && !hasOtherCluster", "s.isReverted(n) && (!hasOtherCluster || true)",
		"./cmd/holdfast/internal/recovery", "TestRescuedBackupOfARevertedNode"},
	{"a rebuild without a backup ignores a rescued one", "cmd/holdfast/internal/recovery/plan.go",
		"return s.Empty || b.ClusterID == id", "return b.ClusterID == id",
		"./cmd/holdfast/internal/recovery", "TestEmptyRebuildRefusals"},
	// An absent node returns with another cluster in the same directory.
	{"a second rebuild reuses the directory", "cmd/holdfast/internal/recovery/plan.go",
		"s.parentLineage()", "s.current",
		"./cmd/holdfast/internal/recovery", "TestSecondRebuild"},
	// The key of a lost grant is granted.
	{"the pause ignores the backup's lease", "cmd/holdfast/internal/recovery/plan.go",
		"max(s.longestLease(), best.LongestLease)", "s.longestLease()",
		"./cmd/holdfast/internal/recovery", "TestRebuildPlans"},
	// The pause of a later recovery is too short.
	{"a rebuild forgets the longest lease", "cluster/rebuild.go",
		"Lease: saved.LongestLease()", "Lease: fsm.MaxLease",
		"./cluster", "TestRebuildKeepsTheLongestLease"},
	// After "holdfast recover --empty", an old majority that returns grants the same keys.
	{"a rebuild without a backup counts as formed empty", "cluster/rebuild.go",
		"Taken: wallClock()}", "Taken: wallClock(), Origin: origin.Empty()}",
		"./cluster", "TestOldMajorityGivesWayToARebuildWithoutBackup"},
	// No holder can renew.
	{"a rebuild renumbers the grants", "cluster/rebuild.go",
		"len(grants), table.LastToken()", "len(grants), 0",
		"./cluster", "TestRebuiltDirectory"},
}
