// SPDX-License-Identifier: Apache-2.0

//nolint:revive // The interface Frame documents these methods.
package wire

// This file implements [Frame] for the frames that list their fields for a [codec] and have no flags, in
// the order of their type numbers. Each frame has its own methods, because a shared function would have to
// call fields through an interface or a type parameter. That moves the frame and the codec to the heap.

func (*Hello) Type() Type               { return TypeHello }
func (f *Hello) Size() int              { return f.fields(sizer()).size }
func (f *Hello) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Hello) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*HelloOk) Type() Type               { return TypeHelloOk }
func (f *HelloOk) Size() int              { return f.fields(sizer()).size }
func (f *HelloOk) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *HelloOk) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Auth) Type() Type               { return TypeAuth }
func (f *Auth) Size() int              { return f.fields(sizer()).size }
func (f *Auth) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Auth) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*AuthOk) Type() Type               { return TypeAuthOk }
func (f *AuthOk) Size() int              { return f.fields(sizer()).size }
func (f *AuthOk) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *AuthOk) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Ping) Type() Type             { return TypePing }
func (*Ping) Size() int              { return 0 }
func (*Ping) Append(b []byte) []byte { return b }
func (f *Ping) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*Pong) Type() Type             { return TypePong }
func (*Pong) Size() int              { return 0 }
func (*Pong) Append(b []byte) []byte { return b }
func (f *Pong) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*Goodbye) Type() Type               { return TypeGoodbye }
func (f *Goodbye) Size() int              { return f.fields(sizer()).size }
func (f *Goodbye) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Goodbye) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Lookup) Type() Type               { return TypeLookup }
func (f *Lookup) Size() int              { return f.fields(sizer()).size }
func (f *Lookup) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Lookup) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Offsets) Type() Type               { return TypeOffsets }
func (f *Offsets) Size() int              { return f.fields(sizer()).size }
func (f *Offsets) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Offsets) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*OffsetsOk) Type() Type               { return TypeOffsetsOk }
func (f *OffsetsOk) Size() int              { return f.fields(sizer()).size }
func (f *OffsetsOk) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *OffsetsOk) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Waiting) Type() Type               { return TypeWaiting }
func (f *Waiting) Size() int              { return f.fields(sizer()).size }
func (f *Waiting) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Waiting) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Gap) Type() Type               { return TypeGap }
func (f *Gap) Size() int              { return f.fields(sizer()).size }
func (f *Gap) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Gap) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Progress) Type() Type               { return TypeProgress }
func (f *Progress) Size() int              { return f.fields(sizer()).size }
func (f *Progress) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Progress) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*End) Type() Type               { return TypeEnd }
func (f *End) Size() int              { return f.fields(sizer()).size }
func (f *End) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *End) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Unsubscribe) Type() Type             { return TypeUnsubscribe }
func (*Unsubscribe) Size() int              { return 0 }
func (*Unsubscribe) Append(b []byte) []byte { return b }
func (f *Unsubscribe) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*Commit) Type() Type               { return TypeCommit }
func (f *Commit) Size() int              { return f.fields(sizer()).size }
func (f *Commit) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Commit) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Committed) Type() Type             { return TypeCommitted }
func (*Committed) Size() int              { return 0 }
func (*Committed) Append(b []byte) []byte { return b }
func (f *Committed) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*Cursors) Type() Type               { return TypeCursors }
func (f *Cursors) Size() int              { return f.fields(sizer()).size }
func (f *Cursors) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Cursors) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Done) Type() Type             { return TypeDone }
func (*Done) Size() int              { return 0 }
func (*Done) Append(b []byte) []byte { return b }
func (f *Done) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*ProducerState) Type() Type               { return TypeProducerState }
func (f *ProducerState) Size() int              { return f.fields(sizer()).size }
func (f *ProducerState) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ProducerState) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ProducerLast) Type() Type               { return TypeProducerLast }
func (f *ProducerLast) Size() int              { return f.fields(sizer()).size }
func (f *ProducerLast) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ProducerLast) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*SetLast) Type() Type               { return TypeSetLast }
func (f *SetLast) Size() int              { return f.fields(sizer()).size }
func (f *SetLast) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *SetLast) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ClearLast) Type() Type               { return TypeClearLast }
func (f *ClearLast) Size() int              { return f.fields(sizer()).size }
func (f *ClearLast) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ClearLast) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Trim) Type() Type               { return TypeTrim }
func (f *Trim) Size() int              { return f.fields(sizer()).size }
func (f *Trim) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Trim) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Trimmed) Type() Type               { return TypeTrimmed }
func (f *Trimmed) Size() int              { return f.fields(sizer()).size }
func (f *Trimmed) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Trimmed) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*List) Type() Type               { return TypeList }
func (f *List) Size() int              { return f.fields(sizer()).size }
func (f *List) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *List) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Listed) Type() Type               { return TypeListed }
func (f *Listed) Size() int              { return f.fields(sizer()).size }
func (f *Listed) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Listed) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Count) Type() Type               { return TypeCount }
func (f *Count) Size() int              { return f.fields(sizer()).size }
func (f *Count) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Count) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Counted) Type() Type               { return TypeCounted }
func (f *Counted) Size() int              { return f.fields(sizer()).size }
func (f *Counted) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Counted) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Watch) Type() Type               { return TypeWatch }
func (f *Watch) Size() int              { return f.fields(sizer()).size }
func (f *Watch) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Watch) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*WatchEntries) Type() Type               { return TypeWatchEntries }
func (f *WatchEntries) Size() int              { return f.fields(sizer()).size }
func (f *WatchEntries) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *WatchEntries) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*WatchDone) Type() Type               { return TypeWatchDone }
func (f *WatchDone) Size() int              { return f.fields(sizer()).size }
func (f *WatchDone) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *WatchDone) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Unwatch) Type() Type               { return TypeUnwatch }
func (f *Unwatch) Size() int              { return f.fields(sizer()).size }
func (f *Unwatch) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Unwatch) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*WatchEnd) Type() Type               { return TypeWatchEnd }
func (f *WatchEnd) Size() int              { return f.fields(sizer()).size }
func (f *WatchEnd) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *WatchEnd) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Leave) Type() Type             { return TypeLeave }
func (*Leave) Size() int              { return 0 }
func (*Leave) Append(b []byte) []byte { return b }
func (f *Leave) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*ConsumeEnd) Type() Type               { return TypeConsumeEnd }
func (f *ConsumeEnd) Size() int              { return f.fields(sizer()).size }
func (f *ConsumeEnd) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ConsumeEnd) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Browsed) Type() Type               { return TypeBrowsed }
func (f *Browsed) Size() int              { return f.fields(sizer()).size }
func (f *Browsed) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Browsed) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Follow) Type() Type               { return TypeFollow }
func (f *Follow) Size() int              { return f.fields(sizer()).size }
func (f *Follow) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Follow) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Routes) Type() Type               { return TypeRoutes }
func (f *Routes) Size() int              { return f.fields(sizer()).size }
func (f *Routes) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Routes) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Brokers) Type() Type               { return TypeBrokers }
func (f *Brokers) Size() int              { return f.fields(sizer()).size }
func (f *Brokers) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Brokers) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ProducerClose) Type() Type               { return TypeProducerClose }
func (f *ProducerClose) Size() int              { return f.fields(sizer()).size }
func (f *ProducerClose) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ProducerClose) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*GroupChanged) Type() Type               { return TypeGroupChanged }
func (f *GroupChanged) Size() int              { return f.fields(sizer()).size }
func (f *GroupChanged) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *GroupChanged) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ReadCopy) Type() Type               { return TypeReadCopy }
func (f *ReadCopy) Size() int              { return f.fields(sizer()).size }
func (f *ReadCopy) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ReadCopy) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*CopyBounds) Type() Type               { return TypeCopyBounds }
func (f *CopyBounds) Size() int              { return f.fields(sizer()).size }
func (f *CopyBounds) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CopyBounds) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*CopyData) Type() Type               { return TypeCopyData }
func (f *CopyData) Size() int              { return f.fields(sizer()).size }
func (f *CopyData) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CopyData) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ConnectionList) Type() Type               { return TypeConnectionList }
func (f *ConnectionList) Size() int              { return f.fields(sizer()).size }
func (f *ConnectionList) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ConnectionList) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Connections) Type() Type               { return TypeConnections }
func (f *Connections) Size() int              { return f.fields(sizer()).size }
func (f *Connections) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Connections) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ConnectionClose) Type() Type               { return TypeConnectionClose }
func (f *ConnectionClose) Size() int              { return f.fields(sizer()).size }
func (f *ConnectionClose) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ConnectionClose) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Scatter) Type() Type               { return TypeScatter }
func (f *Scatter) Size() int              { return f.fields(sizer()).size }
func (f *Scatter) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Scatter) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Survey) Type() Type               { return TypeSurvey }
func (f *Survey) Size() int              { return f.fields(sizer()).size }
func (f *Survey) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Survey) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Placement) Type() Type               { return TypePlacement }
func (f *Placement) Size() int              { return f.fields(sizer()).size }
func (f *Placement) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Placement) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ListNewest) Type() Type               { return TypeListNewest }
func (f *ListNewest) Size() int              { return f.fields(sizer()).size }
func (f *ListNewest) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ListNewest) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Slot) Type() Type               { return TypeSlot }
func (f *Slot) Size() int              { return f.fields(sizer()).size }
func (f *Slot) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Slot) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ListenerCall) Type() Type               { return TypeListenerCall }
func (f *ListenerCall) Size() int              { return f.fields(sizer()).size }
func (f *ListenerCall) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ListenerCall) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ListenerReply) Type() Type               { return TypeListenerReply }
func (f *ListenerReply) Size() int              { return f.fields(sizer()).size }
func (f *ListenerReply) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ListenerReply) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Place) Type() Type               { return TypePlace }
func (f *Place) Size() int              { return f.fields(sizer()).size }
func (f *Place) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Place) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Placed) Type() Type               { return TypePlaced }
func (f *Placed) Size() int              { return f.fields(sizer()).size }
func (f *Placed) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Placed) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*NextRecord) Type() Type               { return TypeNextRecord }
func (f *NextRecord) Size() int              { return f.fields(sizer()).size }
func (f *NextRecord) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *NextRecord) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*HoleList) Type() Type               { return TypeHoleList }
func (f *HoleList) Size() int              { return f.fields(sizer()).size }
func (f *HoleList) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *HoleList) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Holes) Type() Type               { return TypeHoles }
func (f *Holes) Size() int              { return f.fields(sizer()).size }
func (f *Holes) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Holes) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ScheduleDone) Type() Type               { return TypeScheduleDone }
func (f *ScheduleDone) Size() int              { return f.fields(sizer()).size }
func (f *ScheduleDone) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ScheduleDone) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ScheduleQuery) Type() Type               { return TypeScheduleQuery }
func (f *ScheduleQuery) Size() int              { return f.fields(sizer()).size }
func (f *ScheduleQuery) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ScheduleQuery) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Schedules) Type() Type               { return TypeSchedules }
func (f *Schedules) Size() int              { return f.fields(sizer()).size }
func (f *Schedules) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Schedules) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*FindLoss) Type() Type               { return TypeFindLoss }
func (f *FindLoss) Size() int              { return f.fields(sizer()).size }
func (f *FindLoss) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *FindLoss) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Loss) Type() Type               { return TypeLoss }
func (f *Loss) Size() int              { return f.fields(sizer()).size }
func (f *Loss) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Loss) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*AcceptLoss) Type() Type               { return TypeAcceptLoss }
func (f *AcceptLoss) Size() int              { return f.fields(sizer()).size }
func (f *AcceptLoss) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *AcceptLoss) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*AwaitCall) Type() Type               { return TypeAwaitCall }
func (f *AwaitCall) Size() int              { return f.fields(sizer()).size }
func (f *AwaitCall) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *AwaitCall) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*CallOutcome) Type() Type               { return TypeCallOutcome }
func (f *CallOutcome) Size() int              { return f.fields(sizer()).size }
func (f *CallOutcome) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CallOutcome) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*CopyFrom) Type() Type               { return TypeCopyFrom }
func (f *CopyFrom) Size() int              { return f.fields(sizer()).size }
func (f *CopyFrom) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CopyFrom) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*CopyRound) Type() Type               { return TypeCopyRound }
func (f *CopyRound) Size() int              { return f.fields(sizer()).size }
func (f *CopyRound) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CopyRound) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*CopyEvent) Type() Type               { return TypeCopyEvent }
func (f *CopyEvent) Size() int              { return f.fields(sizer()).size }
func (f *CopyEvent) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CopyEvent) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ShardTime) Type() Type               { return TypeShardTime }
func (f *ShardTime) Size() int              { return f.fields(sizer()).size }
func (f *ShardTime) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ShardTime) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*ResponseLimit) Type() Type               { return TypeResponseLimit }
func (f *ResponseLimit) Size() int              { return f.fields(sizer()).size }
func (f *ResponseLimit) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ResponseLimit) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Oversized) Type() Type             { return TypeOversized }
func (*Oversized) Size() int              { return 0 }
func (*Oversized) Append(b []byte) []byte { return b }
func (f *Oversized) Parse(b []byte) error { return parser(f.Type(), 0, b).done() }

func (*Credit) Type() Type               { return TypeCredit }
func (f *Credit) Size() int              { return f.fields(sizer()).size }
func (f *Credit) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Credit) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*RouteChanges) Type() Type               { return TypeRouteChanges }
func (f *RouteChanges) Size() int              { return f.fields(sizer()).size }
func (f *RouteChanges) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *RouteChanges) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Compact) Type() Type               { return TypeCompact }
func (f *Compact) Size() int              { return f.fields(sizer()).size }
func (f *Compact) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Compact) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Compaction) Type() Type               { return TypeCompaction }
func (f *Compaction) Size() int              { return f.fields(sizer()).size }
func (f *Compaction) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Compaction) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Erase) Type() Type               { return TypeErase }
func (f *Erase) Size() int              { return f.fields(sizer()).size }
func (f *Erase) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Erase) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*Erased) Type() Type               { return TypeErased }
func (f *Erased) Size() int              { return f.fields(sizer()).size }
func (f *Erased) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Erased) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }

func (*KeptRequest) Type() Type               { return TypeKeptRequest }
func (f *KeptRequest) Size() int              { return f.fields(sizer()).size }
func (f *KeptRequest) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *KeptRequest) Parse(b []byte) error   { return f.fields(parser(f.Type(), 0, b)).done() }
