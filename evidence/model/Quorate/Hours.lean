/-! The working hours of a rule (`rules/document/hours.rs`). -/

namespace Quorate

/-- The reading of a clock in some time zone. -/
structure LocalTime where
  /-- Monday is 1. -/
  weekday : Nat
  dayOfMonth : Nat
  /-- The minutes since midnight. -/
  minute : Nat

/-- Returns the local time under a zone rule during one minute of Unix time. The theorems hold for
any such function, so also where clocks skip or repeat a time. -/
abbrev Calendar := String → Nat → LocalTime

def minuteMs : Nat := 60000

/-- It has no name of a zone, because that decides nothing. -/
structure Hours where
  days : List Nat := List.range' 1 7
  daysOfMonth : List Nat := List.range' 1 31
  fromMinute : Nat := 0
  untilMinute : Nat := 24 * 60
  zoneRule : String

namespace Hours

def isOpen (hours : Hours) (calendar : Calendar) (ms : Nat) : Bool :=
  let time := calendar hours.zoneRule (ms / minuteMs)
  time.weekday ∈ hours.days && time.dayOfMonth ∈ hours.daysOfMonth &&
    hours.fromMinute ≤ time.minute && time.minute < hours.untilMinute

/-- Compares two hours by their keys. -/
def isWithin (new old : Hours) : Bool :=
  new.zoneRule = old.zoneRule && new.days.all (· ∈ old.days) &&
    new.daysOfMonth.all (· ∈ old.daysOfMonth) && old.fromMinute ≤ new.fromMinute &&
    new.untilMinute ≤ old.untilMinute

end Hours

/-- Returns the first instant from `startMs` on, and before `endMs`, at which all these hours are
open. It tries each minute, where the code jumps from one boundary to the next. -/
def commonOpening? (calendar : Calendar) (all : List Hours) (startMs endMs : Nat) : Option Nat :=
  let minutes := List.range' (startMs / minuteMs) (endMs / minuteMs + 1 - startMs / minuteMs)
  (minutes.map fun minute => max startMs (minute * minuteMs)).find? fun ms =>
    ms < endMs && all.all (·.isOpen calendar ms)
