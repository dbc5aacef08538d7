// SPDX-License-Identifier: Apache-2.0

//nolint:revive // The interfaces Frame and Flagged document these methods.
package wire

// This file is like frame_methods.go, for the frames that implement [Flagged].

func (*LogInfo) Type() Type               { return TypeLogInfo }
func (f *LogInfo) Size() int              { return f.fields(sizer()).size }
func (f *LogInfo) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *LogInfo) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *LogInfo) Flags() uint8           { return f.fields(sizer()).flags }
func (f *LogInfo) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Subscribe) Type() Type               { return TypeSubscribe }
func (f *Subscribe) Size() int              { return f.fields(sizer()).size }
func (f *Subscribe) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Subscribe) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Subscribe) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Subscribe) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Subscribed) Type() Type               { return TypeSubscribed }
func (f *Subscribed) Size() int              { return f.fields(sizer()).size }
func (f *Subscribed) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Subscribed) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Subscribed) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Subscribed) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*CursorList) Type() Type               { return TypeCursorList }
func (f *CursorList) Size() int              { return f.fields(sizer()).size }
func (f *CursorList) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CursorList) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *CursorList) Flags() uint8           { return f.fields(sizer()).flags }
func (f *CursorList) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*CursorDelete) Type() Type               { return TypeCursorDelete }
func (f *CursorDelete) Size() int              { return f.fields(sizer()).size }
func (f *CursorDelete) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *CursorDelete) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *CursorDelete) Flags() uint8           { return f.fields(sizer()).flags }
func (f *CursorDelete) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Watched) Type() Type               { return TypeWatched }
func (f *Watched) Size() int              { return f.fields(sizer()).size }
func (f *Watched) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Watched) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Watched) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Watched) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Consume) Type() Type               { return TypeConsume }
func (f *Consume) Size() int              { return f.fields(sizer()).size }
func (f *Consume) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Consume) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Consume) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Consume) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Consumed) Type() Type               { return TypeConsumed }
func (f *Consumed) Size() int              { return f.fields(sizer()).size }
func (f *Consumed) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Consumed) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Consumed) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Consumed) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Flow) Type() Type               { return TypeFlow }
func (f *Flow) Size() int              { return f.fields(sizer()).size }
func (f *Flow) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Flow) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Flow) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Flow) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*GroupCommand) Type() Type               { return TypeGroupCommand }
func (f *GroupCommand) Size() int              { return f.fields(sizer()).size }
func (f *GroupCommand) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *GroupCommand) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *GroupCommand) Flags() uint8           { return f.fields(sizer()).flags }
func (f *GroupCommand) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*GroupDone) Type() Type               { return TypeGroupDone }
func (f *GroupDone) Size() int              { return f.fields(sizer()).size }
func (f *GroupDone) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *GroupDone) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *GroupDone) Flags() uint8           { return f.fields(sizer()).flags }
func (f *GroupDone) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*GroupQuery) Type() Type               { return TypeGroupQuery }
func (f *GroupQuery) Size() int              { return f.fields(sizer()).size }
func (f *GroupQuery) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *GroupQuery) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *GroupQuery) Flags() uint8           { return f.fields(sizer()).flags }
func (f *GroupQuery) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*GroupInfos) Type() Type               { return TypeGroupInfos }
func (f *GroupInfos) Size() int              { return f.fields(sizer()).size }
func (f *GroupInfos) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *GroupInfos) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *GroupInfos) Flags() uint8           { return f.fields(sizer()).flags }
func (f *GroupInfos) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*Browse) Type() Type               { return TypeBrowse }
func (f *Browse) Size() int              { return f.fields(sizer()).size }
func (f *Browse) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *Browse) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *Browse) Flags() uint8           { return f.fields(sizer()).flags }
func (f *Browse) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}

func (*ScheduleCommand) Type() Type               { return TypeScheduleCommand }
func (f *ScheduleCommand) Size() int              { return f.fields(sizer()).size }
func (f *ScheduleCommand) Append(b []byte) []byte { return f.fields(appender(b)).out }
func (f *ScheduleCommand) Parse(b []byte) error   { return f.ParseFlags(0, b) }
func (f *ScheduleCommand) Flags() uint8           { return f.fields(sizer()).flags }
func (f *ScheduleCommand) ParseFlags(flags uint8, b []byte) error {
	return f.fields(parser(f.Type(), flags, b)).done()
}
