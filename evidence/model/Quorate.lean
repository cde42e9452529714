import Quorate.Cluster.Conflict
import Quorate.Cluster.Overspending
import Quorate.Examples
import Quorate.Theorems
