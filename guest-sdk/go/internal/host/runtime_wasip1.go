package host

import (
	"runtime"
	"strings"
)

const (
	blockedAdvice = "the command sleeps, or waits for what no goroutine will do. " +
		"Time stands still in a command; to act later, use ctx.SetTimer or a job"
	leftOverAdvice = "it must end before its command does. " +
		"Wait for it, as with a sync.WaitGroup; to act later, use ctx.SetTimer or a job"
	timerAdvice = "time stands still in a command, so time.AfterFunc and the deadline of a context never fire. " +
		"Stop or cancel it before the command ends; to act later, use ctx.SetTimer or a job"
	startedEarlyAdvice = "it was started while packages were initialized; start goroutines only in commands"
)

var (
	crash report
	// isStarted is set by the instance's first command.
	isStarted bool
)

func init() { crash.isEnabled = exitAfterCrash() }

// Begin begins a command. Its arguments must have become pointers.
func Begin() {
	Release()
	// Each page that a call writes must be copied back, even if nothing has changed.
	if isReset {
		return
	}
	polls, sources, isMidLine, crash.isOpen = 0, 0, [3]bool{}, false
	isStarted = true
}

// Settle lets the command's goroutines end. If one does not, the command traps, so that it cannot act in another one.
// It also traps if it leaves a timer of Go behind.
func Settle() {
	if clockWasRead && mayHaveTimers() || runtime.NumGoroutine() > 1 {
		settle()
	}
}

// Check fails if the plugin cannot run commands as the SDK promises.
func Check() {
	if runtime.NumGoroutine() > 1 {
		failWithGoroutine(startedEarlyAdvice)
	}
	checkTimers()
	if !canReseed() {
		fail("unsupported Go", "", "this SDK cannot seed the random numbers of "+runtime.Version()+
			"; update it with `hostctl plugin sdk`, and build with `hostctl plugin build`")
	}
}

func settle() {
	// A goroutine that has signalled its end still has to return. The first turn also runs timers that are due at once.
	const turnsMax = 100
	for range turnsMax {
		runtime.Gosched()
		if runtime.NumGoroutine() == 1 {
			checkTimers()
			clockWasRead = false
			return
		}
	}
	failWithGoroutine(leftOverAdvice)
}

func failWithGoroutine(advice string) {
	stacks := make([]byte, 16<<10)
	stacks = stacks[:runtime.Stack(stacks, true)]
	_, others, _ := strings.Cut(string(stacks), "\n\n")
	fail("goroutine left over", place(others, module), advice)
}
