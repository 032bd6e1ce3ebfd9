// Package budget lets a benchmark report its measurements beside their goals. A missed goal fails nothing.
//
// A benchmark is a test with the build tag bench. Each row is an attribute of that test, which the program in the
// folder bench collects. docs/develop/budgets.md says how to run it.
//
// # Write a benchmark
//
// Give the test the build tag bench, and use internal/testing/fleettest/budget. Take sizes from budget.Size, let the
// ways take turns with budget.Alternate, and check the result of each. Report a row with Compare, Time or Bytes of a
// table. Keep its text short: the row must fit 120 columns. internal/testing/fleettest/delay is a link with a delay
// and a rate, which counts round trips and bytes.
//
// TestBenchEverything times each line of internal/testing/fleettest/testdata/timed.txt, which must list every command.
//
// A run fails if a result is wrong, or if a benchmark is skipped or reports no row.
//
// # Budgets
//
// These tests limit a count:
//
//   - allocations before main: TestPackagesAllocateLittleBeforeMain
//   - requests and bytes of a command: TestCallAsksOnce
//   - bytes of schemas for a call of Func: TestCallFetchesOnlyTheSchemasThatItUses
//   - bytes of schemas for steps: TestStepsFetchOnlyTheModulesThatTheyCall
//   - allocations for the members of an answer: TestValueCostsNoAllocationForAPlainMember
//   - heap for each row of CSV and JSON: TestLongOutputHoldsNoExpandedRows
//   - allocations of an order: TestOrderToOneAgentAllocatesLittle
//   - allocations, heap and goroutines for each machine: TestEachFurtherMachineCostsTheOverlordLittle
//   - bytes that the top reads in a delegated order: TestTopReadsLittleForEachMachineBelowASubOverlord
//   - round trips of map build: TestBuildAsksManySubOverlordsAtOnce
//   - syncs of an agent's journal: TestJobCostsTwoSyncs
//   - system calls and syncs of an order, a small file and a directory: TestFleetOrdersAndSmallFilesCostFewSystemCalls
//   - writes for a job's results: TestResultsAreStoredInFewWritesAndWatchersHearOfEach
//   - statements in such a write: TestManyResultsNeedNoMoreStatementsThanOne
//   - simulated time between two stages: TestNextStageBeginsAtTheLastResult, TestQuickStagesDoNotWait
//   - allocations for a stage's routes: TestRoutesOfAStageCostLittleInALargeOrder
//   - trees of names for an order's stages: TestStagesShareTheTreeOfTheirOrder
//   - copies of these names in a sub-overlord's store: TestKillBetweenQuickStagesRepeatsAndLosesNothing
//   - statements of a search, at two sizes: TestSearchNeedsNoMoreStatementsInALongerHistory
//   - allocations of group set, at two sizes: TestChangeOfAGroupCostsTheSameAmongManyGroups
//   - rows that PostgreSQL reads in an import: TestFleetPostgresReadsOnlyTheNamedGroups
//   - evaluations of the policy's conditions: TestConditionsAreEvaluatedForEachSetOfLabelsAndNotEachMachine
//   - handshakes in a storm: TestStormComputesNothingInVain
//   - requests for a tree of small files: TestSmallFilesArriveWhateverThePacksAre
//   - requests of an upload: TestUploadAsksOnceAndSendsOnlyWhatIsMissing
//   - an agent's requests for a tree: TestOneRequestFetchesAWholeTree
//   - round trips of a copy: TestFleetCopyNeedsFewRoundTrips
//   - round trips and bytes of a step that copies: TestFleetStepFetchesOnlyWhatTheMachineLacks
//   - bytes of small copies that travel with their orders: TestHintsForALargeFleetAreBounded
//   - bytes of an unchanged fetch: TestFleetUnchangedFetchCostsAHundredth
//   - round trips of a terminal and of a forwarded request: TestFleetStreamsOpenInFewRoundTrips
//   - bytes from a site for status and one row: TestFleetSiteSendsCountsInPlaceOfRows
//   - round trips to PostgreSQL in an import: TestFleetImportOfGroupsTakesFewRoundTripsToPostgres
//   - round trips of a long stream: TestWindowGrowsWithTheLinkAndServesTheNextStream
//   - reads and writes for each MiB of a stream: TestLongStreamTakesFewSystemCalls
//   - writes of an upload: TestWriteSendsManyRecordsAtOnce
//   - bytes that a waiting connection buffers: TestAheadHasABufferOnlyForUnreadBytes
//   - bytes in an event of live output: TestOutputEventsAreLargeOnlyOnRequestAndForFewStreams
//   - the delay of a ping beside streams: TestCallsDoNotQueueBehindStreams
//   - bytes of a log on a slow link: TestOnlySlowLinksAndSomeStreamsAreCompressed
//   - bytes of a copy over each hop: TestFleetOnlyChangedFilesOfATreeTravel
//   - reports of an idle agent: TestIdleMachineReportsOnceAnHour
//   - stored inventories of similar machines: TestSimilarMachinesShareOneBase
//   - allocated bytes for each machine of an inventory: TestQuestionsCostLittleForEachMachine
//   - wakings of an idle overlord: TestTasksWakeTheProcessTogether, TestSessionsPingInBatches
//   - statements of its tasks: TestIdleOverlordLetsItsTasksSleep
//   - requests of an open page: TestOpenPagesAskNothingCostlyUntilTheFleetChanges
//   - allocations for a missing hook point: TestMissingPointsShareOneCheckOfTheDirectoriesAbove
//   - bytes of the console's pages: TestPagesStaySmallWithAHundredThousandMachines
//   - allocations of confd's reply: TestAnswerAllocations
//   - confd's heap, beside its file: TestParsedClusterIsSmallBesideItsFile
//
// Limits on allocations leave room for another version of Go. If a change needs more, raise the limit and say why in
// the commit.
//
// # Where the time goes
//
// These shares are from perf record -a and Go's profiler on two Intel Xeon cores at 2 GHz, without SHA instructions.
// For a profile of FanOut or Storm, set DOMINION_CPUPROFILE, DOMINION_CROWD_CPUPROFILE or DOMINION_MEMPROFILE to a
// file name.
//
//   - run on one machine: starting the program takes most of ssh's whole time
//   - the command of that run: starting Go's runtime and the packages takes 46 % of its CPU
//   - run on 200: the monitor thread of Go's runtime takes a sixth of the agents' CPU, and starting echo a tenth
//   - run on 500, without inventory: agents take 60 %, over half of it in the kernel; echo 23 %; the overlord 3 %
//   - the inventory's scans: 21 % of an agent's CPU for an order; the kernel's list of sockets is over half of that
//   - a large file: SHA-256 takes half of the CPU. The command must finish its hash before it can sign the order.
//     Overlord and agent each sync the file, so a disk that they share must take it twice. scp syncs nothing
//   - new small files: the agent takes over half of the CPU, and half of that links and renames drafts. One core is
//     idle
//   - unchanged files: the command reads and hashes them, four at a time
//   - fetch of small files: the command writes them, 55 %; the agent reads them, 18 %
//   - status of 95,000: the top overlord expands the counts of its sites to a row for each machine, and indexes them
//   - the storm: TLS takes 70 % of the overlord's CPU. A machine makes new keys for each attempt
//   - memory for 19,000: 255 MB of objects, mostly of TLS; 72 MB between them; 79 MB of stacks; 47 MB of program
//
// The rows that miss their goals do so despite these measures:
//
//   - run on one: two requests; only its own flags; no garbage collection. What might gain more: a process that keeps
//     the key.
//   - run on 500: the inventory reads only ports and what has changed; two syncs. What might gain more: no journal or
//     inventory.
//   - a large file: upload and download overlap. What might gain more: no signed digest, or no check of it.
//   - new small files: packs; parallel reads; one sync for a batch. What might gain more: no drafts, or several
//     writers.
//   - memory for 19,000: one heartbeat; small stacks; memory returned after bursts. What might gain more: changes
//     within TLS.
//
// Two further measures are not worth it. Creating the API's clients only on demand does not make a command measurably
// faster. A timer slack of 2 ms in each agent makes run on 200 machines 18 % faster, but only because these agents
// share two cores, and every command that an agent starts would inherit the slack.
//
// These costs depend on the use:
//
//   - An order that changes something costs the overlord more than one that reads, because the answers arrive one by
//     one.
//   - The top overlord stores results at intervals, so a longer order costs it more.
//   - An agent frees the memory of its start after 3 s, and again after its first inventory. Its budget is for
//     private memory (RssAnon). ps shows more, because it counts the program's pages, which the kernel can reclaim.
//   - A line of the policy that the arguments do not rule out is evaluated for each value of the labels that it
//     reads.
//   - Each machine parses and verifies a new roster. That takes longer if people has quotes, brackets, comments after
//     a key, or another indentation than that of roster init.
package budget
