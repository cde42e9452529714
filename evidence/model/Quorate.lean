import Quorate.Cluster.Conflict
import Quorate.Cluster.Lists
import Quorate.Cluster.Spending
import Quorate.Examples
import Quorate.Theorems
