export { default as Plot } from "uplot";
import "uplot/dist/uPlot.min.css";
