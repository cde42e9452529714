import Quorate.Examples
import Quorate.Theorems
