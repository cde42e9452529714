import Quorate.Assumptions
import Quorate.Classify
import Quorate.Evaluate
