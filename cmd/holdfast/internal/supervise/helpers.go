//go:build unix

package supervise

import "slices"

// helpers divides the candidates into those that read from a daemon or from another helper, and the others. bound are
// the members that are no candidates.
func (j *job) helpers(daemons, candidates, bound []process) (helpers, others []process) {
	if len(daemons) == 0 {
		return nil, candidates
	}

	inputs := make(map[int]fileID)
	for _, p := range candidates {
		if input, ok := j.kernel.input(p.pid); ok {
			inputs[p.pid] = input
		}
	}

	writers := slices.Clone(daemons)
	for i := 0; i < len(writers) && len(writers)-len(daemons) < len(inputs); i++ { // writers grows meanwhile
		outputs, isKnown := j.outputsOfTrees(writers[i])
		if !isKnown {
			outputs = append(outputs, j.awaitsADaemon(slices.Concat(bound, candidates))...)
		}

		candidates = slices.DeleteFunc(candidates, func(p process) bool {
			input, hasInput := inputs[p.pid]
			isHelper := hasInput && slices.Contains(outputs, input)
			if isHelper {
				writers = append(writers, p)
			}
			return isHelper
		})
	}
	return writers[len(daemons):], candidates
}

// awaitsADaemon returns the pipes that a daemon must have open for writing, although its files cannot be listed. A
// process sleeps in a read of a pipe only while a writer exists, and if the job has created the pipe and no member
// writes to it, only a daemon is left.
func (j *job) awaitsADaemon(members []process) (pipes []fileID) {
	outputs, isKnown := j.outputsOfTrees(members...)
	if !isKnown {
		return nil
	}

	for _, p := range j.tree.all(members...) { // the subshell of a pipeline leaves the reading to its child
		pipe, isAwaited := j.kernel.awaitedPipe(p.pid)
		if isAwaited && !slices.Contains(outputs, pipe) {
			pipes = append(pipes, pipe)
		}
	}
	return pipes
}

// outputsOfTrees returns the files that the roots and their descendants have open for writing, and whether that is
// known of all these processes.
func (j *job) outputsOfTrees(roots ...process) (all []fileID, isKnown bool) {
	isKnown = true
	for _, p := range j.tree.all(roots...) {
		outputs, ok := j.kernel.outputs(p.pid)
		all = append(all, outputs...)
		isKnown = isKnown && ok
	}
	return all, isKnown
}
